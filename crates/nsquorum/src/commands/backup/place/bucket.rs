//! Backups in a bucket of S3, or of a server that speaks its protocol.
//!
//! Address, region and credentials come from the variables of Amazon's own tools: `AWS_ACCESS_KEY_ID`,
//! `AWS_SECRET_ACCESS_KEY`, `AWS_REGION`, `AWS_ENDPOINT_URL`; or from the role of the machine or container.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use nsquorum_environment::{Clock as _, SystemClock};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use object_store::buffered::BufWriter;
use object_store::path::{Path, PathPart};
use object_store::{BackoffConfig, ClientConfigKey, Error, ObjectStore, ObjectStoreExt as _, PutPayload, RetryConfig};
use tokio::io::AsyncWriteExt as _;

use super::super::catalog::{Catalog, Choice};
use super::super::manifest::{Before, MANIFEST_FILE, Manifest};
use super::BUCKET_SCHEME;
use crate::complaint::complain;

/// For one request: two parts of 10 MiB at once get through 300 kbit/s. `AWS_TIMEOUT` replaces it.
const REQUEST_TIME_MAX: &str = "10m";
/// Includes the lookup of the name, in which one silent name server uses up the library's 5 s.
const CONNECT_TIME_MAX: &str = "35s";
/// Outlasts about a minute of errors.
const RETRIES: RetryConfig = RetryConfig {
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(500),
        max_backoff: Duration::from_secs(4),
        base: 4.0,
    },
    max_retries: 20,
    retry_timeout: Duration::from_secs(180),
};
const MANIFESTS_AT_ONCE: usize = 8;

/// The key of what is so named below `root`. `Path::join` would percent-encode characters that S3 allows.
fn below(root: Path, name: &str) -> Path {
    let parts = name.split('/').filter(|part| !part.is_empty());
    parts.fold(root, |path, part| {
        path.join(PathPart::parse(part).unwrap_or_else(|_| part.into()))
    })
}

/// See [`Place`](super::Place).
#[derive(Clone, Debug)]
pub(in crate::commands::backup) struct Bucket {
    store: Arc<dyn ObjectStore>,
    /// What stands before the names of all backups.
    root: Path,
    address: String,
}

impl Bucket {
    /// `path` is `BUCKET` or `BUCKET/PREFIX`. Object Lock needs uploads `with_checksums`; some servers refuse them.
    pub(in crate::commands::backup) fn open(path: &str, with_checksums: bool) -> anyhow::Result<Self> {
        // The HTTP client needs a default for the process. An error means that there is one.
        drop(rustls::crypto::ring::default_provider().install_default());
        let path = path.trim_end_matches('/');
        let (bucket, prefix) = path.split_once('/').unwrap_or((path, ""));
        ensure!(
            !bucket.is_empty(),
            "{BUCKET_SCHEME}{path} names no bucket: write s3://BUCKET/PREFIX"
        );
        let endpoint = std::env::var("AWS_ENDPOINT_URL").unwrap_or_default();
        ensure!(
            endpoint.is_empty() || endpoint.contains("://"),
            "AWS_ENDPOINT_URL is {endpoint}, and has to begin with http:// or https://"
        );
        let mut builder = AmazonS3Builder::from_env().with_bucket_name(bucket).with_retry(RETRIES);
        if std::env::var_os("AWS_TIMEOUT").is_none() {
            builder = builder.with_config(AmazonS3ConfigKey::Client(ClientConfigKey::Timeout), REQUEST_TIME_MAX);
        }
        if std::env::var_os("AWS_CONNECT_TIMEOUT").is_none() {
            let key = AmazonS3ConfigKey::Client(ClientConfigKey::ConnectTimeout);
            builder = builder.with_config(key, CONNECT_TIME_MAX);
        }
        if with_checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let store = builder.with_allow_http(endpoint.starts_with("http://")).build();
        Ok(Self {
            store: Arc::new(store.with_context(|| format!("cannot use the bucket {bucket}"))?),
            root: below(Path::default(), prefix),
            address: format!("{BUCKET_SCHEME}{path}"),
        })
    }

    fn path(&self, name: &str) -> Path {
        below(self.root.clone(), name)
    }

    pub(super) fn path_of(&self, name: &str) -> String {
        format!("{}/{name}", self.address)
    }

    /// The names of all backups, complete or not, in order.
    async fn names(&self) -> anyhow::Result<Vec<String>> {
        let listed = self.store.list_with_delimiter(Some(&self.root)).await;
        let listed = listed.with_context(|| format!("cannot list {}", self.address))?;
        let names = listed.common_prefixes.iter().filter_map(Path::filename);
        let mut names: Vec<String> = names.map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }

    /// Every file of a backup by its name there, with its length.
    async fn files(&self, name: &str) -> anyhow::Result<BTreeMap<String, u64>> {
        let folder = self.path(name);
        let listed = self.store.list(Some(&folder)).try_collect::<Vec<_>>().await;
        let listed = listed.with_context(|| format!("cannot list {}", self.path_of(name)))?;
        let in_folder = |path: &Path| {
            let parts = path.prefix_match(&folder)?;
            Some(parts.map(|part| part.as_ref().to_owned()).collect::<Vec<_>>().join("/"))
        };
        let named = listed
            .iter()
            .filter_map(|file| Some((in_folder(&file.location)?, file.size)));
        Ok(named.collect())
    }

    /// The text of a backup's manifest. The inner error is for one that is archived or locked away.
    async fn manifest(&self, name: &str) -> anyhow::Result<Option<anyhow::Result<Vec<u8>>>> {
        let file = format!("{name}/{MANIFEST_FILE}");
        let reading = || format!("cannot read {}", self.path_of(&file));
        let found = match self.store.get(&self.path(&file)).await {
            Err(Error::NotFound { .. }) => return Ok(None),
            Err(error @ Error::PermissionDenied { .. }) => return Ok(Some(Err(error).with_context(reading))),
            found => found.with_context(reading)?,
        };
        Ok(Some(Ok(found.bytes().await.with_context(reading)?.into())))
    }

    pub(super) async fn catalog(&self) -> anyhow::Result<Catalog> {
        let read = async |name: String| anyhow::Ok(self.manifest(&name).await?.map(|text| (name, text)));
        let listed = stream::iter(self.names().await?).map(read).buffered(MANIFESTS_AT_ONCE);
        let listed: Vec<_> = listed.try_collect().await?;
        Ok(Catalog::new(listed.into_iter().flatten().collect()))
    }

    /// The same without files that are missing by now.
    pub(super) async fn intact(&self, (name, mut manifest): Before) -> anyhow::Result<Before> {
        // The server keeps checksums of its own, but somebody may have deleted files.
        let files = self.files(&name).await?;
        for node in &mut manifest.nodes {
            let of_node = node.node;
            node.files
                .retain(|file| files.get(&format!("{of_node}/{}", file.name)) == Some(&file.bytes));
        }
        Ok((name, manifest))
    }

    /// Not every server can reserve a name. So the name gets the clock's nanoseconds: two backups that begin in the
    /// same second would otherwise remove each other's files.
    pub(super) fn begin(name: &str) -> String {
        let nanos = SystemClock::new().wall().as_nanos() % 1_000_000_000;
        format!("{name}-{nanos:09}")
    }

    /// Removes the files of a backup that are in such folders, or have such a name; the manifest first.
    pub(super) async fn remove(&self, name: &str, folder: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        let mut files: Vec<String> = self.files(name).await?.into_keys().collect();
        files.sort_by_key(|file| file != MANIFEST_FILE);
        for file in files {
            if folder(file.split('/').next().unwrap_or_default()) {
                let file = format!("{name}/{file}");
                let removed = self.store.delete(&self.path(&file)).await;
                removed.with_context(|| format!("cannot remove {}", self.path_of(&file)))?;
            }
        }
        Ok(())
    }

    pub(super) async fn copy(&self, from: &str, to: &str) -> anyhow::Result<()> {
        let copied = self.store.copy(&self.path(from), &self.path(to)).await;
        copied.with_context(|| format!("cannot copy {}", self.path_of(from)))
    }

    pub(super) fn create(&self, name: &str) -> Writing {
        Writing {
            // More parts at once would not get through a slow line in time.
            writer: BufWriter::new(Arc::clone(&self.store), self.path(name)).with_max_concurrency(2),
            address: self.path_of(name),
        }
    }

    pub(super) async fn finish(&self, name: &str, manifest: &Manifest) -> anyhow::Result<()> {
        let file = format!("{name}/{MANIFEST_FILE}");
        let written = self
            .store
            .put(&self.path(&file), PutPayload::from(manifest.encode()?))
            .await;
        written.with_context(|| format!("cannot write {}", self.path_of(&file)))?;
        Ok(())
    }

    async fn choose(&self) -> anyhow::Result<Choice> {
        match self.manifest("").await? {
            Some(text) => Choice::named(&text?).with_context(|| self.address.clone()),
            None => self.catalog().await?.choose(&self.address),
        }
    }

    /// Copies the backup that the bucket's address names, or the one to restore of those there, into this folder.
    pub(in crate::commands::backup) async fn download(mut self, to: &std::path::Path) -> anyhow::Result<Choice> {
        // Earlier releases wrote below the percent-encoded prefix.
        let encoded = Path::from(self.root.as_ref());
        if encoded != self.root && self.names().await?.is_empty() {
            self.root = encoded;
        }
        let choice = self.choose().await?;
        let Choice { name, manifest, .. } = &choice;
        complain(&format!("copying {}", self.path_of(name)));
        for node in &manifest.nodes {
            for file in &node.files {
                let file = format!("{}/{}", node.node, file.name);
                self.read(&format!("{name}/{file}"), to.join(&file)).await?;
            }
        }
        Ok(choice)
    }

    async fn read(&self, name: &str, to: PathBuf) -> anyhow::Result<()> {
        let writing = || format!("cannot write {}", to.display());
        fs::create_dir_all(to.parent().expect("it is in a folder")).with_context(writing)?;
        let mut file = File::create(&to).with_context(writing)?;
        let reading = || format!("cannot read {}", self.path_of(name));
        let mut parts = self
            .store
            .get(&self.path(name))
            .await
            .with_context(reading)?
            .into_stream();
        while let Some(part) = parts.try_next().await.with_context(reading)? {
            file.write_all(&part).with_context(writing)?;
        }
        Ok(())
    }
}

/// An upload in parts. The file exists only after `finish`.
#[derive(Debug)]
pub(in crate::commands::backup) struct Writing {
    writer: BufWriter,
    address: String,
}

impl Writing {
    pub(super) async fn write(mut self, part: Bytes) -> anyhow::Result<Self> {
        let Err(error) = self.writer.put(part).await else {
            return Ok(self);
        };
        let what = format!("cannot write {}", self.address);
        self.abandon().await;
        Err(error).context(what)
    }

    pub(super) async fn abandon(mut self) {
        // The error that led here says more than this one would.
        drop(self.writer.abort().await);
    }

    pub(super) async fn finish(mut self) -> anyhow::Result<()> {
        let ended = self.writer.shutdown().await;
        ended.with_context(|| format!("cannot write {}", self.address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_of_the_same_second_have_different_names() {
        assert_ne!(Bucket::begin("now"), Bucket::begin("now"));
    }

    #[tokio::test]
    async fn a_prefix_is_used_as_it_is_written_and_read_in_its_encoded_form_too() {
        let prefix = "B\u{fc}ro/~100%";
        let bucket = Bucket {
            store: Arc::new(object_store::memory::InMemory::new()),
            root: below(Path::default(), prefix),
            address: String::new(),
        };
        assert_eq!(bucket.path("\u{e4}").as_ref(), format!("{prefix}/\u{e4}"));
        let mut earlier = bucket.clone();
        earlier.root = Path::from(prefix);
        let to = tempfile::tempdir().unwrap();
        for (writer, name) in [(&earlier, "old"), (&bucket, "new")] {
            writer.finish(name, &Manifest::new(String::new())).await.unwrap();
            assert_eq!(bucket.clone().download(to.path()).await.unwrap().name, name);
        }
    }
}
