# shellcheck shell=bash
# Cuts, restore points and exports, on real nodes and an S3 server (moto).
use_nsquorum
python_client tests/features/s3/requirements.txt
PYTHONPATH+=":$PWD/tests/features/teams"
export files_at_once=6
