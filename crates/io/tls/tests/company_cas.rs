//! Tests with certificates, keys and revocation lists made by OpenSSL: each is accepted as by `openssl verify`, or
//! refused with the cause.

#![allow(clippy::unwrap_used, reason = "helpers of tests")]

use std::path::Path;
use std::process::Command;

use regency_testkit::prerequisites::has_programs;
use regency_tls::issue::{Authority, Validity};
use regency_tls::{Files, Identity, KeyFiles, Mode, TlsFlags};

/// `issue NAME SIGNER EXTENSIONS` makes NAME.pem and NAME.key; the variables KEY, FROM, UNTIL, SUBJECT and SIGN vary
/// it.
const SHELL: &str = r#"
CA='basicConstraints=critical,CA:TRUE'
OWN='subjectAltName=URI:regency://prod/master/1,DNS:m1.example'
EC='EC -pkeyopt ec_paramgen_curve:'
day() { date -u -d "$1 days" +%y%m%d%H%M%SZ; }
issue() {
    [ -e $1.key ] || openssl genpkey -algorithm ${KEY:-${EC}P-256} -out $1.key
    openssl req -new -key $1.key -subj "/CN=${SUBJECT:-$1}" -out request
    : > index
    printf "[ca]\ndefault_ca=a\n[a]\ndatabase=index\nnew_certs_dir=.\nrand_serial=yes\ndefault_md=default\npolicy=p\n" > config
    printf "[p]\ncommonName=supplied\n[x]\n$3\n" >> config
    [ $1 = $2 ] && signer=-selfsign || signer="-cert $2.pem"
    openssl ca -batch -notext -config config -extensions x -startdate $(day ${FROM:--1}) -enddate $(day ${UNTIL:-90}) \
        $signer -keyfile $2.key $SIGN -in request -out $1.pem
}
revoke() {
    openssl ca -config config -cert $2.pem -keyfile $2.key -revoke $1.pem
    openssl ca -config config -cert $2.pem -keyfile $2.key -gencrl -crldays 7
}
FROM=-400 issue ca ca $CA
"#;
const BELOW: &str = r#"issue own mid "$OWN"; cat mid.pem >> own.pem"#;

/// A script that makes `own.pem`, `own.key` and `ca.pem`; whether OpenSSL accepts them; the cause if we do not.
const CASES: &[(&str, bool, Option<&str>)] = &[
    ("issue mid ca $CA; BELOW", true, None),
    ("issue mid ca $CA; BELOW; cat ca.pem >> own.pem", true, None),
    (
        "issue mid ca $CA; issue own mid $OWN; cat mid.pem >> ca.pem",
        true,
        None,
    ),
    (
        "FROM=-300 UNTIL=-5 issue old ca $CA; issue mid ca $CA; BELOW; cat old.pem >> own.pem",
        true,
        None,
    ),
    (
        "FROM=-300 UNTIL=-5 issue mid ca $CA; mv mid.pem old.pem; issue mid ca $CA; issue own mid $OWN; cat old.pem mid.pem >> own.pem",
        true,
        None,
    ),
    (
        "issue ca ca keyUsage=keyCertSign; issue own ca $OWN",
        true,
        None,
    ),
    (
        "issue ca ca \"$CA\\nnameConstraints=permitted;DNS:example\"; issue own ca $OWN",
        true,
        None,
    ),
    (
        "KEY=RSA issue mid ca $CA; SIGN='-md sha512' BELOW",
        true,
        None,
    ),
    ("KEY=ED25519 issue mid ca $CA; BELOW", true, None),
    (
        "issue own ca $OWN; openssl ec -in own.key -out own.key; openssl x509 -text -in own.pem -out own.pem",
        true,
        None,
    ),
    (
        "issue own ca $OWN; issue other ca $OWN; revoke other ca >> ca.pem",
        true,
        None,
    ),
    (
        "issue mid ca $CA; issue own mid $OWN",
        false,
        Some("'CN=mid' is neither among the trusted CAs"),
    ),
    (
        "issue mid mid basicConstraints=CA:FALSE; issue own mid $OWN; cat mid.pem >> ca.pem",
        false,
        Some("CA:FALSE"),
    ),
    (
        "issue mid ca nsComment=x; BELOW",
        false,
        Some("no basicConstraints"),
    ),
    (
        "issue mid ca \"$CA\\nkeyUsage=digitalSignature\"; BELOW",
        false,
        Some("keyCertSign"),
    ),
    (
        "issue ca ca $CA,pathlen:0; issue mid ca $CA; BELOW",
        false,
        Some("pathlen"),
    ),
    (
        "issue ca ca $CA,pathlen:0; issue mid ca $CA; issue own mid $OWN; cat mid.pem >> ca.pem",
        false,
        Some("pathlen"),
    ),
    (
        "issue ca ca \"$CA\\nextendedKeyUsage=serverAuth\"; issue own ca $OWN",
        false,
        Some("'CN=ca', which lacks clientAuth"),
    ),
    (
        "issue own ca \"$OWN\\nextendedKeyUsage=serverAuth\"",
        false,
        Some("certificate lacks clientAuth"),
    ),
    (
        "FROM=5 issue ca ca $CA; issue own ca $OWN",
        false,
        Some("'CN=ca', which is not valid before"),
    ),
    (
        "FROM=-300 UNTIL=-50 issue mid ca $CA; BELOW",
        false,
        Some("has a CA that expired"),
    ),
    (
        "issue ca ca \"$CA\\nnameConstraints=permitted;DNS:other\"; issue own ca $OWN",
        false,
        Some("nameConstraints"),
    ),
    (
        "issue own ca \"$OWN\\n1.2.3.4=critical,ASN1:NULL\"",
        false,
        Some("critical extension 1.2.3.4"),
    ),
    (
        "SUBJECT=ca issue twin twin $CA; issue own twin \"$OWN\\nauthorityKeyIdentifier=none\"",
        false,
        Some("has another key"),
    ),
    (
        "KEY='RSA -pkeyopt rsa_keygen_bits:1024' issue mid ca $CA; BELOW",
        false,
        Some("RSA of 1024 bits"),
    ),
    (
        "SIGN='-md sha1' issue own ca $OWN",
        false,
        Some("ECDSA with SHA-1"),
    ),
    (
        "issue own ca $OWN; revoke own ca >> ca.pem",
        false,
        Some("is revoked: 'CN=own'"),
    ),
    (
        "issue mid ca $CA; issue own mid $OWN; revoke mid ca >> ca.pem; cat mid.pem >> ca.pem",
        false,
        Some("is revoked: 'CN=mid'"),
    ),
    (
        "issue own ca $OWN; SUBJECT=ca issue twin twin $CA; revoke own twin >> ca.pem",
        false,
        Some("list 1 is not signed by the key of 'CN=ca'"),
    ),
    (
        "issue own ca $OWN; cp request own.pem",
        false,
        Some("signing request"),
    ),
    // OpenSSL has these, and we say what is missing.
    (
        "KEY=${EC}P-521 issue mid ca $CA; BELOW",
        true,
        Some("'CN=mid', that has the key type ECDSA P-521"),
    ),
    (
        "SIGN='-md sha512' issue own ca $OWN",
        true,
        Some("ECDSA with SHA-512"),
    ),
    (
        "KEY=RSA issue mid ca $CA; SIGN='-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max' BELOW",
        true,
        Some("RSA-PSS"),
    ),
    (
        "KEY=${EC}P-521 issue own ca $OWN",
        true,
        Some("own.key: unusable key; that of the certificate is ECDSA P-521"),
    ),
    ("issue own ca \"$OWN\\n$CA\"", true, Some("CA:TRUE")),
    (
        "issue own ca $OWN; openssl x509 -in ca.pem -trustout -out ca.pem",
        true,
        Some("TRUSTED CERTIFICATE"),
    ),
    // We have these, too.
    (
        "issue own ca $OWN; for f in ca.pem own.pem own.key; do { printf '# Soci\\351t\\351\\n'; cat $f; } > new; cat new > $f; done",
        true,
        None,
    ),
    (
        "KEY=${EC}P-521 issue top top $CA; issue mid top $CA; issue own mid $OWN; cat top.pem mid.pem > ca.pem",
        true,
        None,
    ),
    (
        "issue mid ca $CA; issue own mid $OWN; cp mid.pem ca.pem",
        false,
        None,
    ),
    (
        "issue mid ca $CA; issue own mid $OWN; printf %s \"$(cat mid.pem)$(cat own.pem)\" > own.pem",
        false,
        Some("add a line break"),
    ),
];

fn shell(dir: &Path, script: &str) -> (bool, String) {
    let output = Command::new("bash")
        .args(["-ec", script])
        .current_dir(dir)
        .output()
        .unwrap();
    (
        output.status.success(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

fn flags(dir: &Path, name: &str) -> TlsFlags {
    let own = Some(KeyFiles {
        cert: dir.join(format!("{name}.pem")),
        key: dir.join(format!("{name}.key")),
    });
    TlsFlags::new(
        Mode::Require,
        Files {
            ca: dir.join("ca.pem"),
            own,
        },
    )
}

#[test]
fn each_chain_is_judged_as_by_openssl_or_refused_with_its_cause() {
    if !has_programs(&["openssl"]) {
        return;
    }
    let verify = "grep -q 'X509 CRL' ca.pem && lists=-crl_check_all
        openssl verify -auth_level 2 -purpose sslclient $lists -CAfile ca.pem -untrusted own.pem own.pem";
    for (script, by_openssl, cause) in CASES {
        let dir = tempfile::tempdir().unwrap();
        let (is_made, log) = shell(
            dir.path(),
            &[SHELL, &script.replace("BELOW", BELOW)].concat(),
        );
        assert!(is_made, "{script}: {log}");
        let (is_accepted, log) = shell(dir.path(), verify);
        assert_eq!(is_accepted, *by_openssl, "{script}: {log}");
        match (flags(dir.path(), "own").for_master(1), cause) {
            (Ok(tls), None) => assert_eq!(tls.status().expiry_warning(now_ms()), None, "{script}"),
            (Err(error), Some(cause)) => {
                let line = error.to_string();
                assert!(
                    line.contains(cause) && line.contains("; ") && !line.contains('\n'),
                    "{script}: {line}"
                );
            }
            (outcome, _) => panic!("{script}: {:?}", outcome.map(drop)),
        }
    }
}

fn now_ms() -> u64 {
    std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1000
}

#[test]
fn our_own_lists_grow_and_are_read_by_openssl_and_as_der() {
    if !has_programs(&["openssl"]) {
        return;
    }
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path();
    let validity = Validity::days(90);
    let authority = Authority::create(dir, "prod", validity).unwrap();
    for identity in [
        Identity::Master(1),
        Identity::Agent("a".into()),
        Identity::Master(2),
        Identity::Master(3),
    ] {
        let cert = authority
            .issue(&identity, &[], validity)
            .unwrap()
            .own
            .unwrap()
            .cert;
        if identity != Identity::Master(3) {
            assert_eq!(authority.revoke(&cert), Ok(identity));
        }
    }
    let load = |node: u64, list: &str| {
        let flags = TlsFlags {
            tls_crl: Some(dir.join(list)),
            ..flags(dir, &format!("master-{node}"))
        };
        flags
            .for_master(node)
            .map(|tls| tls.status())
            .map_err(|error| error.to_string())
    };
    for node in 1..=3 {
        let verify =
            format!("openssl verify -crl_check -CRLfile crl.pem -CAfile ca.pem master-{node}.pem");
        assert_eq!(
            (shell(dir, &verify).0, load(node, "crl.pem").is_ok()),
            (node == 3, node == 3)
        );
    }
    let status = load(3, "crl.pem").unwrap();
    assert_eq!(status.revoked_certificates, 3);
    let outdated = regency_tls::Status {
        crl_next_update_ms: Some(1),
        ..status
    };
    assert!(
        outdated
            .expiry_warning(now_ms())
            .unwrap()
            .contains("outdated")
    );
    assert!(
        shell(
            dir,
            "sed '1,/END/d' crl.pem | openssl crl -outform DER -out masters.crl"
        )
        .0
    );
    assert!(load(1, "masters.crl").unwrap_err().contains("is revoked"));
    assert!(
        load(3, "ca.pem")
            .unwrap_err()
            .contains("no revocation list")
    );
}
