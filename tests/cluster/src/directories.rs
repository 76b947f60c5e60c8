//! Replaces the directory of a stopped node by a damaged or older one, and puts the right one back.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};

use crate::replica::Replica;

impl Replica {
    fn backup(&self) -> PathBuf {
        self.disk().beside().join("backup")
    }

    fn set_aside(&self) -> PathBuf {
        self.disk().beside().join("set-aside")
    }

    /// Whether a copy of the directory waits for [`Replica::roll_back`].
    #[must_use]
    pub fn has_backup(&self) -> bool {
        self.backup().exists()
    }

    /// Copies the directory, as operators do.
    ///
    /// # Errors
    /// If there is a copy already, or the system refuses.
    pub fn back_up(&self) -> Result<()> {
        copy(&self.disk().data(), &self.backup())
    }

    /// The copy comes in the directory's place. A directory that was set aside earlier is deleted.
    ///
    /// # Errors
    /// If there is none.
    pub fn roll_back(&self) -> Result<()> {
        if self.set_aside().exists() {
            fs::remove_dir_all(self.set_aside())?;
        }
        fs::rename(self.disk().data(), self.set_aside())?;
        Ok(fs::rename(self.backup(), self.disk().data())?)
    }

    /// The database is gone; the files beside it are there.
    ///
    /// # Errors
    /// If the system refuses.
    pub fn lose_database(&self) -> Result<()> {
        let (data, set_aside) = (self.disk().data(), self.set_aside());
        fs::rename(&data, &set_aside)?;
        fs::create_dir(&data)?;
        for entry in fs::read_dir(set_aside)? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                fs::copy(entry.path(), data.join(entry.file_name()))?;
            }
        }
        Ok(())
    }

    /// The disk is replaced by an empty one.
    ///
    /// # Errors
    /// If the system refuses.
    pub fn replace_disk(&self) -> Result<()> {
        for folder in [self.disk().data(), self.set_aside()] {
            if folder.exists() {
                fs::remove_dir_all(folder)?;
            }
        }
        Ok(())
    }

    /// The true directory is back, as it was when it was set aside.
    ///
    /// # Errors
    /// If none was.
    pub fn restore(&self) -> Result<()> {
        fs::remove_dir_all(self.disk().data())?;
        Ok(fs::rename(self.set_aside(), self.disk().data())?)
    }
}

fn copy(from: &Path, to: &Path) -> Result<()> {
    if to.exists() {
        bail!("{} is there already", to.display());
    }
    let output = Command::new("cp").arg("-a").args([from, to]).output()?;
    if !output.status.success() {
        bail!("cp -a: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}
