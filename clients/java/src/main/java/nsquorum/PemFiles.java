package nsquorum;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.List;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;

/** Makes TLS settings from the files that the nodes and commands take. */
final class PemFiles {
    private static final Pattern CERTIFICATE = Pattern.compile("-----BEGIN CERTIFICATE-----([^-]+)-----END");
    private static final Pattern KEY =
            Pattern.compile("-----BEGIN (?<algorithm>RSA |EC )?PRIVATE KEY-----(?<base64>[^-]+)-----END");

    private PemFiles() {}

    /** Each file may be null. */
    static SSLContext context(Path caFile, Path certFile, Path keyFile) {
        try {
            KeyManager[] identity = null;
            if (certFile != null) {
                identity = identity(certFile, Objects.requireNonNullElse(keyFile, certFile));
            }
            SSLContext context = SSLContext.getInstance("TLS");
            context.init(identity, caFile == null ? null : authorities(caFile), null);
            return context;
        } catch (IOException | GeneralSecurityException error) {
            throw new IllegalArgumentException("cannot read the TLS files: " + error, error);
        }
    }

    private static TrustManager[] authorities(Path file) throws IOException, GeneralSecurityException {
        KeyStore store = emptyStore();
        for (Certificate certificate : certificates(file)) {
            store.setCertificateEntry("authority" + store.size(), certificate);
        }
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        return factory.getTrustManagers();
    }

    private static KeyManager[] identity(Path certFile, Path keyFile) throws IOException, GeneralSecurityException {
        Certificate[] chain = certificates(certFile);
        PrivateKey key = privateKey(keyFile, chain[0].getPublicKey());
        KeyStore store = emptyStore();
        store.setKeyEntry("client", key, new char[0], chain);
        var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
        factory.init(store, new char[0]);
        return factory.getKeyManagers();
    }

    private static PrivateKey privateKey(Path file, PublicKey publicKey) throws IOException, GeneralSecurityException {
        Matcher pem = KEY.matcher(Files.readString(file, StandardCharsets.ISO_8859_1));
        if (!pem.find()) {
            throw new IOException(file + " has no unencrypted key in PEM. Convert it with: openssl pkey -in " + file);
        }
        byte[] encoded = Base64.getMimeDecoder().decode(pem.group("base64"));
        if (pem.group("algorithm") != null) {
            encoded = Pkcs8.wrap(encoded, publicKey);
        }
        return KeyFactory.getInstance(publicKey.getAlgorithm()).generatePrivate(new PKCS8EncodedKeySpec(encoded));
    }

    private static Certificate[] certificates(Path file) throws IOException, GeneralSecurityException {
        var factory = CertificateFactory.getInstance("X.509");
        List<Certificate> certificates = new ArrayList<>();
        // The JDK's own reader fails at a byte order mark, at blanks around lines, and at a key in the same file.
        Matcher pem = CERTIFICATE.matcher(Files.readString(file, StandardCharsets.ISO_8859_1));
        while (pem.find()) {
            byte[] encoded = Base64.getMimeDecoder().decode(pem.group(1));
            certificates.add(factory.generateCertificate(new ByteArrayInputStream(encoded)));
        }
        if (certificates.isEmpty()) {
            throw new IOException(file + " has no certificate in PEM");
        }
        return certificates.toArray(Certificate[]::new);
    }

    private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        return store;
    }
}
