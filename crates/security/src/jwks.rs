use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::signature::{self, RsaPublicKeyComponents, UnparsedPublicKey};
use serde_json::Value;
use thiserror::Error;

/// The keys that verify tokens (RFC 7517). Symmetric keys are ignored: everybody who can read them can sign tokens.
#[derive(Clone, Debug, Default)]
pub struct KeySet {
    keys: Vec<Key>,
}

#[derive(Clone, Debug)]
struct Key {
    id: Option<String>,
    algorithm: Option<String>,
    material: Material,
}

#[derive(Clone, Debug)]
enum Material {
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An uncompressed point.
    Ec {
        curve: Curve,
        point: Vec<u8>,
    },
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Curve {
    P256,
    P384,
}

/// An unusable key set.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("the key set cannot be used: {0}")]
pub struct KeySetError(String);

impl KeySet {
    /// Parses a JSON Web Key Set. Unknown types of keys are ignored. A set without any usable key is an error.
    pub fn parse(json: &[u8]) -> Result<KeySet, KeySetError> {
        let value: Value =
            serde_json::from_slice(json).map_err(|error| KeySetError(error.to_string()))?;
        let keys = value.get("keys").and_then(Value::as_array);
        let keys = keys.ok_or_else(|| KeySetError("it contains no list of keys".to_owned()))?;
        let keys: Vec<Key> = keys.iter().filter_map(Key::parse).collect();
        if keys.is_empty() {
            return Err(KeySetError("it has no RSA or EC key for signatures".to_owned()));
        }
        Ok(KeySet { keys })
    }

    /// Whether the set has a key with this id.
    pub(crate) fn has(&self, id: &str) -> bool {
        self.keys.iter().any(|key| key.id.as_deref() == Some(id))
    }

    /// Whether a key of the set made this signature with this algorithm. If the token has a key id, only that key
    /// counts.
    pub(crate) fn verify(
        &self,
        key_id: Option<&str>,
        algorithm: &str,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let named = |key: &&Key| key_id.is_none_or(|id| key.id.as_deref() == Some(id));
        self.keys.iter().filter(named).any(|key| key.verify(algorithm, message, signature))
    }
}

impl Key {
    fn parse(value: &Value) -> Option<Key> {
        let text = |name: &str| value.get(name).and_then(Value::as_str);
        // Some issuers add padding, or use the standard alphabet. Kafka accepts both.
        let url_safe = |it: &str| it.trim_end_matches('=').replace('+', "-").replace('/', "_");
        let bytes = |name: &str| BASE64_URL_SAFE_NO_PAD.decode(url_safe(text(name)?)).ok();
        // Issuers in Java may write a leading zero for the sign. `ring` refuses that.
        let number = |name| Some(bytes(name)?.into_iter().skip_while(|it| *it == 0).collect());
        if text("use").is_some_and(|used_for| used_for != "sig") {
            return None;
        }
        let material = match text("kty")? {
            "RSA" => Material::Rsa { modulus: number("n")?, exponent: number("e")? },
            "EC" => {
                let (curve, size) = match text("crv")? {
                    "P-256" => (Curve::P256, 32),
                    "P-384" => (Curve::P384, 48),
                    _ => return None,
                };
                // Other issuers leave out the leading zeros.
                let padded = |digits: Vec<u8>| {
                    Some([vec![0; usize::checked_sub(size, digits.len())?], digits].concat())
                };
                Material::Ec {
                    curve,
                    point: [vec![4], padded(number("x")?)?, padded(number("y")?)?].concat(),
                }
            }
            _ => return None,
        };
        let owned = |name: &str| text(name).map(str::to_owned);
        Some(Key { id: owned("kid"), algorithm: owned("alg"), material })
    }

    fn verify(&self, algorithm: &str, message: &[u8], signature: &[u8]) -> bool {
        if self.algorithm.as_deref().is_some_and(|own| own != algorithm) {
            return false;
        }
        match &self.material {
            Material::Rsa { modulus, exponent } => {
                let parameters = match algorithm {
                    "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                    "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                    "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                    "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                    "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                    "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                    _ => return false,
                };
                let key = RsaPublicKeyComponents { n: modulus, e: exponent };
                key.verify(parameters, message, signature).is_ok()
            }
            Material::Ec { curve, point } => {
                let parameters = match (algorithm, curve) {
                    ("ES256", Curve::P256) => &signature::ECDSA_P256_SHA256_FIXED,
                    ("ES384", Curve::P384) => &signature::ECDSA_P384_SHA384_FIXED,
                    _ => return false,
                };
                UnparsedPublicKey::new(parameters, point).verify(message, signature).is_ok()
            }
        }
    }
}

#[cfg(test)]
#[test]
fn leading_zeros_of_a_key_are_dropped() {
    let key = Key::parse(&serde_json::json!({"kty": "RSA", "n": "AIAA", "e": "AAEAAQ"})).unwrap();
    let Material::Rsa { modulus, exponent } = key.material else { panic!("{key:?}") };
    assert_eq!((modulus, exponent), (vec![0x80, 0], vec![1, 0, 1]));
}

#[cfg(test)]
#[test]
fn key_may_have_padding_and_the_standard_alphabet() {
    let key = Key::parse(&serde_json::json!({"kty": "RSA", "n": "+/8=", "e": "AQAB"})).unwrap();
    let Material::Rsa { modulus, .. } = key.material else { panic!("{key:?}") };
    assert_eq!(modulus, [0xfb, 0xff]);
}

#[cfg(test)]
#[test]
fn coordinates_get_the_size_of_their_curve() {
    let signed = [vec![0], vec![0x80; 32]].concat();
    let [x, y] = [signed, vec![7; 31]].map(|it| BASE64_URL_SAFE_NO_PAD.encode(it));
    let key =
        Key::parse(&serde_json::json!({"kty": "EC", "crv": "P-256", "x": x, "y": y})).unwrap();
    let Material::Ec { point, .. } = key.material else { panic!("{key:?}") };
    assert_eq!(point, [vec![4], vec![0x80; 32], vec![0], vec![7; 31]].concat());
}
