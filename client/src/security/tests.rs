use super::testing::{Authority, Issued, NOW};
use super::*;

#[test]
fn files_that_do_not_fit_are_refused_with_their_names() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = directory.path().join(name);
        fs::write(&path, text).unwrap();
        path
    };
    let authority = Authority::new();
    let Issued { certificate, key } = authority.issue(&["orders"], NOW);
    let other = authority.issue(&["orders"], NOW);
    let (ca, certificate, key) =
        (write("ca.pem", &authority.pem()), write("client.pem", &certificate), write("client.key", &key));
    let tls = Tls::trusting_file(&ca).unwrap();
    let with = |certificate: &Path, key: &Path| tls.clone().with_certificate_files(certificate, key);
    let shown = with(&certificate, &key).unwrap();
    assert_eq!(format!("{shown:?}"), "Tls { trusted: 1, has_certificate: true, .. }");

    let missing = directory.path().join("none.pem");
    let damaged = "-----BEGIN CERTIFICATE-----\nAAEC\n-----END CERTIFICATE-----\n";
    for (outcome, message) in [
        (Tls::trusting_file(&missing), "none.pem: No such file"),
        (Tls::trusting_file(&key), "client.key has a key and no certificate"),
        (Tls::trusting_file(write("damaged.pem", damaged)), "damaged.pem has no certificate of an authority"),
        (with(&key, &certificate), "client.key has a key and no certificate"),
        (
            with(&certificate, &write("other.key", &other.key)),
            "other.key is not the key of the first certificate",
        ),
    ] {
        let error = outcome.unwrap_err();
        assert!(error.to_string().contains(message), "{error}");
        assert_eq!(error.code(), ErrorCode::InvalidConfig);
    }
}
