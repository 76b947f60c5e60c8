use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SigningKey as _, date_time_ymd,
};
use rustls::crypto::ring;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use tokio_rustls::TlsConnector;
use x509_cert::der::{Decode as _, Encode as _, asn1::BitString};

use super::*;

type Change = fn(&mut CertificateParams);
const PLAIN: Change = |_| {};
const AUTHORITY: Change = |params| params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
const EXPIRED: Change = |params| params.not_after = date_time_ymd(2001, 1, 1);
const EARLY: Change = |params| params.not_before = date_time_ymd(3001, 1, 1);
const FOR_SERVERS: Change = |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];

/// The owner of a key. Its chain leaves the root out.
struct Party {
    params: CertificateParams,
    key: KeyPair,
    chain: Vec<CertificateDer<'static>>,
    is_root: bool,
}

impl Party {
    fn new(name: &str, issuer: Option<&Self>, changes: &[Change]) -> Self {
        let (mut params, key) = (
            CertificateParams::new([name.to_owned()]).unwrap(),
            KeyPair::generate().unwrap(),
        );
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        changes.iter().for_each(|change| change(&mut params));
        let certificate = match issuer {
            Some(issuer) => params.signed_by(&key, &Issuer::from_params(&issuer.params, &issuer.key)),
            None => params.self_signed(&key),
        };
        let mut chain = vec![certificate.unwrap().der().clone()];
        chain.extend(
            issuer
                .iter()
                .filter(|issuer| !issuer.is_root)
                .flat_map(|issuer| issuer.chain.clone()),
        );
        Self {
            params,
            key,
            chain,
            is_root: issuer.is_none(),
        }
    }

    fn root(name: &str) -> Self {
        Self::new(name, None, &[AUTHORITY])
    }

    fn version_1(&self, change: Change) -> Self {
        let mut party = Self::new("client", Some(self), &[change]);
        let mut certificate = x509_cert::Certificate::from_der(&party.chain[0]).unwrap();
        let signed = &mut certificate.tbs_certificate;
        (signed.version, signed.extensions) = (x509_cert::Version::V1, None);
        certificate.signature = BitString::from_bytes(&self.key.sign(&signed.to_der().unwrap()).unwrap()).unwrap();
        party.chain[0] = certificate.to_der().unwrap().into();
        party
    }

    fn pem(&self) -> String {
        let text = BASE64_STANDARD.encode(&self.chain[0]);
        format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n")
    }
}

struct Server {
    _directory: tempfile::TempDir,
    settings: TlsSettings,
    root: Party,
    tls: ServerTls,
    /// Taken once, as the HTTPS port does.
    acceptor: nsquorum_http::RenewableAcceptor,
}

fn install(settings: &TlsSettings, party: &Party) {
    std::fs::write(&settings.certificate, party.pem()).unwrap();
    std::fs::write(&settings.key, party.key.serialize_pem()).unwrap();
}

impl Server {
    fn new(client_auth: ClientAuth) -> Self {
        let (directory, root) = (tempfile::tempdir().unwrap(), Party::root("root"));
        let [certificate, key, roots] = ["cert", "key", "roots"].map(|name| directory.path().join(name));
        std::fs::write(&roots, root.pem()).unwrap();
        let settings = TlsSettings {
            certificate,
            key,
            root_ca: Some(roots),
            client_auth,
            min_version: MinVersion::Tls12,
        };
        install(&settings, &Party::new("node", Some(&root), &[]));
        let tls = ServerTls::load(&settings).unwrap();
        Self {
            _directory: directory,
            acceptor: tls.acceptor(),
            settings,
            root,
            tls,
        }
    }

    fn trust(&self, roots: &str) -> Result<bool, TlsError> {
        std::fs::write(self.settings.root_ca.as_ref().unwrap(), roots).unwrap();
        self.tls.reload()
    }

    /// The certificate that the client saw, or the server's error.
    async fn shake(&self, connector: TlsConnector) -> Result<CertificateDer<'static>, std::io::Error> {
        let (near, far) = tokio::io::duplex(1 << 16);
        let (client, server) = tokio::join!(
            Box::pin(connector.connect("node".try_into().unwrap(), near)),
            Box::pin(self.acceptor.accept(far))
        );
        server?;
        Ok(client?.get_ref().1.peer_certificates().unwrap()[0].clone())
    }

    async fn judges(&self, client: &Party, expected: &str) {
        for version in [&TLS12, &TLS13] {
            let key = ring::sign::any_supported_type(&client.key.serialize_der().try_into().unwrap()).unwrap();
            let config = rustls::ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
                .with_protocol_versions(&[version])
                .unwrap()
                .with_root_certificates(files::roots_of(&self.root.chain).unwrap().store)
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(
                    client.chain.clone(),
                    key,
                ))));
            let verdict = self
                .shake(Arc::new(config).into())
                .await
                .map_or_else(|error| error.to_string(), |_| "welcome".to_owned());
            assert!(verdict.contains(expected), "{version:?}: {verdict}, not {expected}");
        }
    }
}

#[tokio::test]
async fn version_1_needs_a_known_issuer_its_signature_and_a_valid_time() {
    let server = Server::new(ClientAuth::Verified);
    for (client, expected) in [
        (server.root.version_1(PLAIN), "welcome"),
        (server.root.version_1(EXPIRED), "Expired"),
        (server.root.version_1(EARLY), "NotValidYet"),
        (Party::root("other").version_1(PLAIN), "UnknownIssuer"),
        (Party::root("root").version_1(PLAIN), "BadSignature"),
    ] {
        server.judges(&client, expected).await;
    }
}

#[tokio::test]
async fn a_certificate_is_worth_nothing_without_its_key() {
    for policy in [ClientAuth::Any, ClientAuth::Verified] {
        let server = Server::new(policy);
        for mut client in [
            server.root.version_1(PLAIN),
            Party::new("client", Some(&server.root), &[]),
        ] {
            server.judges(&client, "welcome").await;
            client.key = KeyPair::generate().unwrap();
            server.judges(&client, "BadSignature").await;
        }
    }
}

#[tokio::test]
async fn between_version_1_and_the_root_stand_only_valid_authorities() {
    let server = Server::new(ClientAuth::Verified);
    let middle = |change| Party::new("middle", Some(&server.root), &[AUTHORITY, change]);
    let last: Change = |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let constrained: Change = |params| {
        params.name_constraints = Some(rcgen::NameConstraints {
            permitted_subtrees: vec![rcgen::GeneralSubtree::DnsName("example".to_owned())],
            excluded_subtrees: Vec::new(),
        });
    };
    for (issuer, expected) in [
        (middle(last), "welcome"),
        (Party::new("lower", Some(&middle(PLAIN)), &[AUTHORITY]), "welcome"),
        (Party::new("lower", Some(&middle(last)), &[AUTHORITY]), "InvalidPurpose"),
        (middle(|params| params.is_ca = IsCa::ExplicitNoCa), "InvalidPurpose"),
        (
            middle(|params| params.key_usages = vec![KeyUsagePurpose::CrlSign]),
            "InvalidPurpose",
        ),
        (middle(FOR_SERVERS), "InvalidPurpose"),
        (middle(EXPIRED), "Expired"),
        (middle(constrained), "name constraints"),
        (server.root.version_1(PLAIN), "InvalidPurpose"),
        (
            Party {
                key: KeyPair::generate().unwrap(),
                ..middle(PLAIN)
            },
            "BadSignature",
        ),
        (
            Party {
                is_root: false,
                ..Party::root("root")
            },
            "BadSignature",
        ),
    ] {
        server.judges(&issuer.version_1(PLAIN), expected).await;
    }
}

#[tokio::test]
async fn a_client_may_be_its_own_root() {
    let server = Server::new(ClientAuth::Verified);
    for (change, expected) in [
        (PLAIN, "welcome"),
        (EXPIRED, "Expired"),
        (FOR_SERVERS, "InvalidPurpose"),
    ] {
        let client = Party::new("client", None, &[AUTHORITY, change]);
        server.judges(&client, "invalid peer certificate").await;
        server.trust(&client.pem()).unwrap();
        server.judges(&client, expected).await;
    }
}

#[tokio::test]
async fn an_auth_server_may_be_its_own_root_and_the_file_of_roots_is_followed() {
    let server = Server::new(ClientAuth::NotAsked);
    let client = ClientTls::load(server.settings.root_ca.as_deref(), MinVersion::Tls12).unwrap();
    for (name, change, is_good) in [("node", PLAIN, true), ("node", EXPIRED, false), ("other", PLAIN, false)] {
        let own = Party::new(name, None, &[AUTHORITY, change]);
        install(&server.settings, &own);
        server.tls.reload().unwrap();
        assert!(server.shake(client.connector().unwrap()).await.is_err());
        for roots in [&own.pem(), ""] {
            server.trust(roots).unwrap();
            assert_eq!(server.shake(client.connector().unwrap()).await.is_ok(), is_good);
        }
    }
}

#[tokio::test]
async fn a_renewal_counts_once_certificate_and_key_are_whole_and_fit() {
    let server = Server::new(ClientAuth::NotAsked);
    let client = ClientTls::load(server.settings.root_ca.as_deref(), MinVersion::Tls12).unwrap();
    let shown = async || {
        (
            server.shake(client.connector().unwrap()).await.unwrap(),
            server.tls.certificate_validity().map(|validity| validity.end),
        )
    };
    let old = shown().await;
    assert!(!server.tls.reload().unwrap());
    let new = Party::new(
        "node",
        Some(&server.root),
        &[|params| params.not_after = date_time_ymd(2100, 1, 1)],
    );
    let from_windows = format!("\u{feff}{}", new.pem().replace('\n', "\r\n"));
    for certificate in [
        "",
        &new.pem()[..200],
        &server.root.version_1(PLAIN).pem(),
        &from_windows,
    ] {
        std::fs::write(&server.settings.certificate, certificate).unwrap();
        assert!(server.tls.reload().is_err());
        assert_eq!(shown().await, old);
    }
    std::fs::write(&server.settings.key, new.key.serialize_pem()).unwrap();
    assert!(server.tls.reload().unwrap());
    assert_eq!(shown().await, (new.chain[0].clone(), Some(4_102_444_800)));
}

#[tokio::test]
async fn roots_are_replaced_but_never_by_an_empty_file() {
    let (server, next) = (Server::new(ClientAuth::Verified), Party::root("root"));
    let (old, new) = (server.root.version_1(PLAIN), next.version_1(PLAIN));
    assert!(server.trust("").is_err());
    server.judges(&old, "welcome").await;
    server.judges(&new, "BadSignature").await;
    server.trust(&(server.root.pem() + &next.pem())).unwrap();
    server.judges(&old, "welcome").await;
    server.judges(&new, "welcome").await;
    server.trust(&next.pem()).unwrap();
    server.judges(&old, "BadSignature").await;
}

#[tokio::test]
async fn a_root_is_held_to_its_time_and_its_constraints_as_an_intermediate_is() {
    let server = Server::new(ClientAuth::Verified);
    let cases: [(Change, &str); 8] = [
        (PLAIN, "welcome"),
        (
            |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::Any],
            "welcome",
        ),
        (EXPIRED, "Expired"),
        (EARLY, "NotValidYet"),
        (FOR_SERVERS, "invalid peer"),
        (|params| params.is_ca = IsCa::ExplicitNoCa, "invalid peer"),
        (
            |params| params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)),
            "invalid peer",
        ),
        (
            |params| params.key_usages = vec![KeyUsagePurpose::CrlSign],
            "InvalidPurpose",
        ),
    ];
    for (change, expected) in cases {
        for (of_root, of_middle) in [(change, PLAIN), (PLAIN, change)] {
            let root = Party::new("top", None, &[AUTHORITY, of_root]);
            let middle = Party::new("middle", Some(&root), &[AUTHORITY, of_middle]);
            let issuer = Party::new("lower", Some(&middle), &[AUTHORITY]);
            server.trust(&root.pem()).unwrap();
            server.judges(&issuer.version_1(PLAIN), expected).await;
            server.judges(&Party::new("client", Some(&issuer), &[]), expected).await;
        }
    }
}

#[tokio::test]
async fn a_renewed_root_counts_beside_the_expired_one() {
    let (server, mut root) = (
        Server::new(ClientAuth::Verified),
        Party::new("top", None, &[AUTHORITY, EXPIRED]),
    );
    let expired = server.root.pem() + &root.pem();
    server.trust(&expired).unwrap();
    assert_eq!(server.tls.authority_end(), Some(("CN=top".to_owned(), 978_307_200)));
    root.params.not_after = date_time_ymd(2100, 1, 1);
    root.chain[0] = root.params.self_signed(&root.key).unwrap().der().clone();
    server.trust(&(expired + &root.pem())).unwrap();
    server.judges(&Party::new("client", Some(&root), &[]), "welcome").await;
    assert_eq!(server.tls.authority_end(), Some(("CN=top".to_owned(), 4_102_444_800)));
}
