//! The settings of GSSAPI: `sasl.kerberos.*`, and the options of Java's `Krb5LoginModule`.

use super::{Jaas, KerberosRules, Lookup, Unusable};
use std::path::PathBuf;

const SERVICE_NAME: &str = "sasl.kerberos.service.name";
const RULES: &str = "sasl.kerberos.principal.to.local.rules";
const RENEW_FACTOR: &str = "sasl.kerberos.ticket.renew.window.factor";

/// The settings of GSSAPI, before any file they name is read.
#[derive(Clone, Debug)]
pub struct KerberosSettings {
    /// `principal` of the login module.
    pub principal: Option<String>,
    /// `keyTab` of the login module, if `useKeyTab` is true.
    pub keytab: Option<PathBuf>,
    /// `useTicketCache` of the login module.
    pub uses_ticket_cache: bool,
    /// `ticketCache` of the login module.
    pub ticket_cache: Option<String>,
    /// `krb5Conf` of the login module. Java ignores this option, and has a system property instead.
    pub krb5_conf: Option<PathBuf>,
    /// `sasl.kerberos.service.name`, or `serviceName` of the login module.
    pub service_name: Option<String>,
    /// `sasl.kerberos.principal.to.local.rules`.
    pub rules: KerberosRules,
    /// `sasl.kerberos.ticket.renew.window.factor`, from 0 to 1.
    pub renew_factor: f64,
}

impl KerberosSettings {
    /// Reads the settings, and adds their errors to `problems`.
    pub(super) fn read(
        jaas: Option<&Jaas>,
        get: Lookup<'_>,
        problems: &mut Vec<Unusable>,
    ) -> KerberosSettings {
        let option = |name: &str| Some(jaas?.option(name)?.reveal().to_owned());
        let is_on = |name: &str| option(name).is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let (own, of_module) = (get(SERVICE_NAME), option("serviceName"));
        if let (Some(own), Some(of_module)) = (&own, &of_module)
            && own != of_module
        {
            let why = format!("{own} differs from serviceName={of_module} in sasl.jaas.config");
            problems.push(Unusable::new(SERVICE_NAME, &format!("{why}; remove one of them")));
        }
        let rules = KerberosRules::parse(&get(RULES).unwrap_or("DEFAULT".into()));
        let rules = rules.map_err(|why| problems.push(Unusable::new(RULES, &why)));
        let renew_factor = get(RENEW_FACTOR).map_or(Some(0.8), |text| text.parse::<f64>().ok());
        let renew_factor = renew_factor.filter(|it| *it > 0.0 && *it <= 1.0);
        if renew_factor.is_none() {
            problems.push(Unusable::new(RENEW_FACTOR, "expected a number above 0, up to 1"));
        }
        KerberosSettings {
            principal: option("principal"),
            keytab: option("keyTab").filter(|_| is_on("useKeyTab")).map(PathBuf::from),
            uses_ticket_cache: is_on("useTicketCache"),
            ticket_cache: option("ticketCache"),
            krb5_conf: option("krb5Conf").map(PathBuf::from),
            service_name: own.or(of_module),
            rules: rules.unwrap_or_default(),
            renew_factor: renew_factor.unwrap_or(1.0),
        }
    }

    /// Whether there is a principal with a keytab. A listener needs that.
    pub fn has_keys(&self) -> bool {
        self.principal.is_some() && self.keytab.is_some()
    }

    /// What is missing to log in to others.
    pub(super) fn missing_for_login(&self) -> Option<&'static str> {
        if !self.has_keys() && !self.uses_ticket_cache {
            return Some(
                "useKeyTab=true, keyTab and principal (or useTicketCache=true) in sasl.jaas.config",
            );
        }
        self.service_name.is_none().then_some(SERVICE_NAME)
    }
}
