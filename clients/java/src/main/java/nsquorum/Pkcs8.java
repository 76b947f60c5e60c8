package nsquorum;

import java.io.ByteArrayOutputStream;
import java.math.BigInteger;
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
        int start = contentStart(encoded, 0);
        return Arrays.copyOfRange(encoded, start, contentStart(encoded, start) + contentLength(encoded, start));
    }

    private static int contentStart(byte[] encoded, int elementStart) {
        int first = Byte.toUnsignedInt(encoded[elementStart + 1]);
        return elementStart + 2 + Math.max(0, first - LONG_LENGTH);
    }

    private static int contentLength(byte[] encoded, int elementStart) {
        int first = Byte.toUnsignedInt(encoded[elementStart + 1]);
        if (first < LONG_LENGTH) {
            return first;
        }
        return new BigInteger(1, encoded, elementStart + 2, first - LONG_LENGTH).intValueExact();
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
