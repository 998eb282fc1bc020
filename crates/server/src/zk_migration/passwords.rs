//! Kafka's default encryption of passwords in ZooKeeper: AES in CBC mode, with a key from PBKDF2.

use crate::random;
use aes::cipher::block_padding::Pkcs7;
use aes::cipher::{BlockModeDecrypt, BlockModeEncrypt, KeyIvInit};
use aes::{Aes128, Aes192, Aes256};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_config::Secret;
use quorate_zk_migration::PasswordCipher;
use ring::pbkdf2;
use std::collections::BTreeMap;
use std::num::NonZeroU32;

const KEY_FACTORY: &str = "PBKDF2WithHmacSHA512";
const CIPHER: &str = "AES/CBC/PKCS5Padding";
const ITERATIONS: u32 = 4096;
/// A value in ZooKeeper must not keep the driver busy for minutes.
const ITERATIONS_MAX: u32 = 1_000_000;
const WRONG_SECRET: &str = "password.encoder.secret differs from that of the broker";

/// Whether this `password.encoder.secret` decrypts a value from ZooKeeper; `None` if that is no password with Kafka's default
/// cipher.
pub fn is_secret_of(secret: &str, stored: &str) -> Option<bool> {
    match KafkaCipher::new(Some(Secret::new(secret))).decrypt(stored) {
        Ok(_) => Some(true),
        Err(why) => (why == WRONG_SECRET).then_some(false),
    }
}

/// Converts passwords with `password.encoder.secret`.
pub(super) struct KafkaCipher(Option<Secret>);

impl KafkaCipher {
    pub(super) fn new(secret: Option<Secret>) -> KafkaCipher {
        KafkaCipher(secret)
    }

    /// Derives the longest key. A shorter key is a prefix of it.
    fn key(&self, salt: &[u8], iterations: u32) -> Result<[u8; 32], String> {
        let secret = self
            .0
            .as_ref()
            .ok_or("copy password.encoder.secret from a broker to the controllers")?;
        let iterations = NonZeroU32::new(iterations).filter(|it| it.get() <= ITERATIONS_MAX);
        let iterations = iterations.ok_or("its number of iterations is not supported")?;
        // Kafka trims the value.
        let (secret, mut key) = (secret.reveal().trim().as_bytes(), [0; 32]);
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA512, iterations, salt, secret, &mut key);
        Ok(key)
    }
}

fn decrypted<D: KeyIvInit + BlockModeDecrypt>(
    key: &[u8],
    iv: &[u8],
    data: &[u8],
) -> Option<String> {
    let mut buffer = data.to_vec();
    let plain = D::new_from_slices(key, iv).ok()?.decrypt_padded::<Pkcs7>(&mut buffer).ok()?;
    String::from_utf8(plain.to_vec()).ok()
}

/// Java's length of a text.
fn length(password: &str) -> String {
    password.encode_utf16().count().to_string()
}

impl PasswordCipher for KafkaCipher {
    fn decrypt(&self, stored: &str) -> Result<String, String> {
        let parts: BTreeMap<&str, &str> =
            stored.split(',').filter_map(|it| it.split_once(':')).collect();
        let part =
            |name: &str| parts.get(name).map(|it| it.trim()).ok_or(format!("it has no {name}"));
        let bytes =
            |name: &str| STANDARD.decode(part(name)?).map_err(|_| format!("its {name} is damaged"));
        if (part("keyFactoryAlgorithm")?, part("cipherAlgorithm")?) != (KEY_FACTORY, CIPHER) {
            return Err(format!("Quorate supports only {CIPHER} with {KEY_FACTORY}"));
        }
        let key = self.key(&bytes("salt")?, part("iterations")?.parse().unwrap_or(0))?;
        let (iv, data) = (bytes("initializationVector")?, bytes("encryptedPassword")?);
        let password = match part("keyLength")? {
            "128" => decrypted::<cbc::Decryptor<Aes128>>(&key[..16], &iv, &data),
            "192" => decrypted::<cbc::Decryptor<Aes192>>(&key[..24], &iv, &data),
            "256" => decrypted::<cbc::Decryptor<Aes256>>(&key, &iv, &data),
            _ => return Err("its key length is not supported".to_owned()),
        };
        let expected = part("passwordLength")?;
        let password = password.filter(|it| length(it) == expected);
        password.ok_or_else(|| WRONG_SECRET.to_owned())
    }

    fn encrypt(&self, password: &str) -> Result<String, String> {
        let no_random = |why: std::io::Error| format!("there are no random numbers: {why}");
        let salt = random::bytes::<256>().map_err(no_random)?;
        let iv = random::bytes::<16>().map_err(no_random)?;
        let key = self.key(&salt, ITERATIONS)?;
        let mut buffer = [password.as_bytes(), &[0; 16]].concat();
        let cipher = cbc::Encryptor::<Aes128>::new_from_slices(&key[..16], &iv);
        let data =
            cipher.ok().and_then(|it| it.encrypt_padded::<Pkcs7>(&mut buffer, password.len()).ok());
        let data = data.expect("key, vector and buffer have the sizes that AES needs");
        let [salt, iv, data] = [&salt[..], &iv, data].map(|it| STANDARD.encode(it));
        Ok(format!(
            "keyFactoryAlgorithm:{KEY_FACTORY},cipherAlgorithm:{CIPHER},keyLength:128,iterations:{ITERATIONS},salt:{salt},\
             initializationVector:{iv},encryptedPassword:{data},passwordLength:{}",
            length(password)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A broker of Kafka 3.9.1 has written this.
    const RECORDED: &str = include_str!("../../tests/fixtures/zookeeper-password.txt");

    fn cipher(secret: &str) -> KafkaCipher {
        KafkaCipher::new(Some(Secret::new(secret)))
    }

    #[test]
    fn kafkas_password_needs_its_secret() {
        let right = cipher("not-a-secret-only-a-test").decrypt(RECORDED);
        assert_eq!(right.as_deref(), Ok("key-test"));
        assert!(cipher("other").decrypt(RECORDED).unwrap_err().contains("differs"));
        assert!(KafkaCipher::new(None).decrypt(RECORDED).unwrap_err().contains("copy password"));
        assert!(cipher("other").decrypt("plain").unwrap_err().contains("it has no"));
        let tried =
            [("not-a-secret-only-a-test ", RECORDED), ("other", RECORDED), ("other", "plain")];
        let tried = tried.map(|(secret, stored)| is_secret_of(secret, stored));
        assert_eq!(tried, [Some(true), Some(false), None]);
    }

    #[test]
    fn encrypted_password_is_decrypted() {
        for password in ["", "exactly 16 bytes", "a,b:c \u{1f511}"] {
            let stored = cipher("s").encrypt(password).unwrap();
            assert_eq!(cipher("s").decrypt(&stored).as_deref(), Ok(password));
        }
    }
}
