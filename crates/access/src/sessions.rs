//! The cookies with which the console stays signed in.

use ring::hmac;

use crate::CredentialHash;

/// How long a session lasts.
pub const SESSION_SECONDS: u64 = 8 * 3600;

/// Signs cookies of the form `END.HASH.SIGNATURE`. Times are seconds since 1970.
#[derive(Debug)]
pub struct SessionKey(hmac::Key);

impl SessionKey {
    /// Nodes with the same `key` accept each other's sessions. It must not be a text that a person has chosen: every
    /// cookie lets its holder test guesses.
    pub fn new(key: &[u8]) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA256, key))
    }

    /// The value of a new cookie for this token.
    pub fn begin(&self, token: &CredentialHash, now: u64) -> String {
        let signed = format!("{}.{token}", now + SESSION_SECONDS);
        let signature = hmac::sign(&self.0, signed.as_bytes());
        format!("{signed}.{}", hex::encode(signature))
    }

    /// The token that a cookie stands for, unless the cookie is forged or has expired.
    pub fn token_of(&self, cookie: &str, now: u64) -> Option<CredentialHash> {
        let (signed, signature) = cookie.rsplit_once('.')?;
        hmac::verify(&self.0, signed.as_bytes(), &hex::decode(signature).ok()?).ok()?;
        let (end, token) = signed.split_once('.')?;
        if now >= end.parse().ok()? {
            return None;
        }
        CredentialHash::parse(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_holds_under_the_same_secret_until_it_ends() {
        let token = CredentialHash::of_token(b"abc").unwrap();
        let cookie = SessionKey::new(b"secret").begin(&token, 100);
        let key = SessionKey::new(b"secret");
        assert_eq!(key.token_of(&cookie, 200), Some(token));
        assert_eq!(key.token_of(&cookie, 100 + SESSION_SECONDS), None);
        assert_eq!(key.token_of(&format!("9{cookie}"), 200), None);
        assert_eq!(SessionKey::new(b"other").token_of(&cookie, 200), None);
    }
}
