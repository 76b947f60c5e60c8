//! Backups in a bucket of S3, or of a server that speaks its protocol.
//!
//! Address, region and credentials come from the variables of Amazon's own tools: `AWS_ACCESS_KEY_ID`,
//! `AWS_SECRET_ACCESS_KEY`, `AWS_REGION`, `AWS_ENDPOINT_URL`; or from the role of the machine or container.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use futures_util::TryStreamExt as _;
use nsquorum_environment::{Clock as _, SystemClock};
use object_store::aws::AmazonS3Builder;
use object_store::buffered::BufWriter;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt as _, PutPayload};
use tokio::io::AsyncWriteExt as _;

use super::super::manifest::{Before, MANIFEST_FILE, Manifest};
use super::BUCKET_SCHEME;
use crate::complaint::complain;

/// See [`Place`](super::Place).
#[derive(Clone, Debug)]
pub(in crate::backup) struct Bucket {
    store: Arc<dyn ObjectStore>,
    /// What stands before the names of all backups.
    root: Path,
    address: String,
}

impl Bucket {
    /// `path` is `BUCKET` or `BUCKET/PREFIX`.
    pub(in crate::backup) fn open(path: &str) -> anyhow::Result<Self> {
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
        let builder = AmazonS3Builder::from_env().with_bucket_name(bucket);
        let store = builder.with_allow_http(endpoint.starts_with("http://")).build();
        Ok(Self {
            store: Arc::new(store.with_context(|| format!("cannot use the bucket {bucket}"))?),
            root: Path::from(prefix),
            address: format!("{BUCKET_SCHEME}{path}"),
        })
    }

    fn path(&self, name: &str) -> Path {
        let names = name.split('/').filter(|part| !part.is_empty());
        names.fold(self.root.clone(), |path, part| path.join(part))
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

    async fn manifest(&self, name: &str) -> anyhow::Result<Option<Manifest>> {
        let file = format!("{name}/{MANIFEST_FILE}");
        let found = match self.store.get(&self.path(&file)).await {
            Err(Error::NotFound { .. }) => return Ok(None),
            Ok(found) => found.bytes().await,
            Err(error) => Err(error),
        };
        let text = found.with_context(|| format!("cannot read {}", self.path_of(&file)))?;
        Manifest::decode(&text).with_context(|| self.path_of(name)).map(Some)
    }

    /// Names begin with the time, so the last one is the newest.
    async fn newest_complete(&self) -> anyhow::Result<Option<Before>> {
        for name in self.names().await?.into_iter().rev() {
            if let Some(manifest) = self.manifest(&name).await? {
                return Ok(Some((name, manifest)));
            }
        }
        Ok(None)
    }

    pub(super) async fn newest(&self) -> anyhow::Result<Option<Before>> {
        // One that cannot be read is of no use for the next one, and no reason not to make it.
        let Ok(Some((name, mut manifest))) = self.newest_complete().await else {
            return Ok(None);
        };
        // The server keeps checksums of its own, but somebody may have deleted files.
        let files = self.files(&name).await?;
        for node in &mut manifest.nodes {
            let of_node = node.node;
            node.files
                .retain(|file| files.get(&format!("{of_node}/{}", file.name)) == Some(&file.bytes));
        }
        Ok(Some((name, manifest)))
    }

    /// Not every server can reserve a name. So the name gets the clock's nanoseconds: two backups that begin in the
    /// same second would otherwise remove each other's files.
    pub(super) async fn begin(&self, name: &str) -> anyhow::Result<String> {
        let nanos = SystemClock::new().wall().as_nanos() % 1_000_000_000;
        // Wrong credentials show here, before a node is asked for its files.
        self.names().await?;
        Ok(format!("{name}-{nanos:09}"))
    }

    /// Removes the files of a backup that are in such folders.
    pub(super) async fn remove(&self, name: &str, folder: impl Fn(&str) -> bool) -> anyhow::Result<()> {
        for file in self.files(name).await?.into_keys() {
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
            // Each part has 30 s. More of them at once would not get through a slow line in time.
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

    /// Copies the whole backup that the bucket's address names, or the newest that is there, into this folder.
    pub(in crate::backup) async fn download(&self, to: &std::path::Path) -> anyhow::Result<()> {
        let (name, manifest) = match self.manifest("").await? {
            Some(manifest) => (String::new(), manifest),
            None => {
                let newest = self.newest_complete().await?;
                newest.with_context(|| format!("there is no complete backup in {}", self.address))?
            }
        };
        complain(&format!("copying {}", self.path_of(&name)));
        for node in &manifest.nodes {
            for file in &node.files {
                let file = format!("{}/{}", node.node, file.name);
                self.read(&format!("{name}/{file}"), to.join(&file)).await?;
            }
        }
        let list = to.join(MANIFEST_FILE);
        fs::write(&list, manifest.encode()?).with_context(|| format!("cannot write {}", list.display()))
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
pub(in crate::backup) struct Writing {
    writer: BufWriter,
    address: String,
}

impl Writing {
    pub(super) async fn write(mut self, part: Bytes) -> anyhow::Result<Self> {
        let written = self.writer.put(part).await;
        written.with_context(|| format!("cannot write {}", self.address))?;
        Ok(self)
    }

    pub(super) async fn finish(mut self) -> anyhow::Result<()> {
        let ended = self.writer.shutdown().await;
        ended.with_context(|| format!("cannot write {}", self.address))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn backups_of_the_same_second_have_different_names() {
        let bucket = Bucket {
            store: Arc::new(object_store::memory::InMemory::new()),
            root: Path::default(),
            address: String::new(),
        };
        assert_ne!(bucket.begin("now").await.unwrap(), bucket.begin("now").await.unwrap());
    }
}
