# shellcheck shell=bash
# A node is backed up into a bucket, and a new cluster made of that. driver.py and strict_buckets.py use moto, which
# imitates S3. real_server.py uses SeaweedFS, if `weed` is on PATH.
use_nsquorum
