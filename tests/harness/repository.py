"""Files of the repository that several suites read."""

from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# cert.pem and key.pem: a certificate that signs itself, as users make them.
CERTIFICATE_FOLDER = ROOT / "tests/harness/certificate"
