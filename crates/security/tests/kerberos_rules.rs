//! `sasl.kerberos.principal.to.local.rules`. The tests that need a KDC are in `interop`.

use quorate_security::settings::KerberosRules;

#[test]
fn first_matching_rule_names_the_user() {
    for (rules, principal, expected) in [
        ("DEFAULT", "kafka/host@HOME", Some("kafka")),
        ("DEFAULT", "kafka@AWAY", None),
        ("DEFAULT", "kafka@home", None),
        ("RULE:[1:$1@$0](.*@AWAY)s/@.*//, DEFAULT", "Ann@AWAY", Some("Ann")),
        ("RULE:[1:$1@$0](.*@AWAY)s/@.*//, DEFAULT", "Ann@AWAY.EVIL", None),
        ("RULE:[1:$1@$0](.*@AWAY)s/@.*///L", "Ann@AWAY", Some("ann")),
        ("RULE:[1:$1](a|b)", "ab@HOME", None),
        ("RULE:[1:$1],RULE:[2:$2-$1]/U", "a/b@AWAY", Some("B-A")),
        ("RULE:[1:$1]s/a/o/", "banana@HOME", Some("bonana")),
        ("RULE:[1:$1]s/a/o/g", "banana@HOME", Some("bonono")),
        (r"RULE:[1:$1](svc\..*)s/svc\.(.*)/$1_app/", "svc.pay@HOME", Some("pay_app")),
        // A result that is not a plain name is an error, not a reason to try the next rule.
        ("RULE:[1:$1@$0],DEFAULT", "ann@HOME", None),
    ] {
        let (name, realm) = principal.split_once('@').unwrap();
        let components: Vec<String> = name.split('/').map(str::to_owned).collect();
        let user = KerberosRules::parse(rules).unwrap().name(&components, realm, "HOME");
        assert_eq!(user.ok().as_deref(), expected, "{rules} for {principal}");
    }
}

#[test]
fn invalid_rule_is_named() {
    for rule in ["default", "RULE:[x:$1]", "RULE:[1:$2]", "RULE:[1:$1]([)", "RULE:[1:$1]s/a/b"] {
        let error = KerberosRules::parse(&format!("DEFAULT,{rule}")).unwrap_err();
        assert!(error.starts_with(rule), "{error}");
    }
}
