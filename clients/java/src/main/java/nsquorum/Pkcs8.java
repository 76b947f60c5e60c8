package nsquorum;

import java.io.ByteArrayOutputStream;
import java.security.PublicKey;
import java.util.Arrays;

/** Puts a key in PKCS #1 (RSA) or SEC 1 (EC) into the envelope of PKCS #8, the only form that the JDK reads. */
final class Pkcs8 {
    // Tags of DER.
    private static final int INTEGER = 0x02;
    private static final int OCTET_STRING = 0x04;
    private static final int SEQUENCE = 0x30;
    // With this bit, the first byte of a length counts the bytes in which the length follows.
    private static final int LONG_LENGTH = 0x80;

    private Pkcs8() {}

    /** The envelope has a version, the algorithm and the key: see RFC 5208, section 5. */
    static byte[] wrap(byte[] privateKey, PublicKey publicKey) {
        var fields = new ByteArrayOutputStream();
        fields.writeBytes(element(INTEGER, new byte[] {0}));
        fields.writeBytes(algorithm(publicKey));
        fields.writeBytes(element(OCTET_STRING, privateKey));
        return element(SEQUENCE, fields.toByteArray());
    }

    /** An encoded public key is a sequence whose first element names the algorithm, with the curve of an EC key. */
    private static byte[] algorithm(PublicKey publicKey) {
        byte[] encoded = publicKey.getEncoded();
        int start = 2 + Math.max(0, Byte.toUnsignedInt(encoded[1]) - LONG_LENGTH);
        // The JDK takes only named curves, so this element is short: its length has one byte.
        return Arrays.copyOfRange(encoded, start, start + 2 + encoded[start + 1]);
    }

    private static byte[] element(int tag, byte[] content) {
        var element = new ByteArrayOutputStream();
        element.write(tag);
        if (content.length < LONG_LENGTH) {
            element.write(content.length);
        } else {
            int lengthBytes = Integer.BYTES - Integer.numberOfLeadingZeros(content.length) / Byte.SIZE;
            element.write(LONG_LENGTH | lengthBytes);
            for (int place = lengthBytes - 1; place >= 0; place--) {
                element.write(content.length >>> (place * Byte.SIZE));
            }
        }
        element.writeBytes(content);
        return element.toByteArray();
    }
}
