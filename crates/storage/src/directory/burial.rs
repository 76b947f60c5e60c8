//! Deletes a folder without freeing a large file at once.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::names::DATABASE_FOLDER;

/// Freeing a file up to this size holds nobody up.
const SMALL_FILE_BYTES_MAX: u64 = 64 << 10;

/// Deletes a folder with files of the database.
pub(crate) fn delete_folder(folder: &Path, graveyard: &Path) -> std::io::Result<()> {
    bury(folder, graveyard)?;
    fs::remove_dir_all(folder)
}

/// Gives the janitor the large files whose last names are here, because the database has deleted them meanwhile.
/// Freeing them at once would hold up everybody's sync.
fn bury(folder: &Path, graveyard: &Path) -> std::io::Result<()> {
    for item in fs::read_dir(folder)? {
        let path = item?.path();
        let found = fs::metadata(&path)?;
        if found.is_dir() {
            bury(&path, graveyard)?;
        } else if found.nlink() == 1 && found.len() > SMALL_FILE_BYTES_MAX {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            // The janitor leaves a grave alone while the database has a file of its name. Such a file goes at once.
            if !graveyard.with_file_name(DATABASE_FOLDER).join(&*name).exists() {
                fs::rename(&path, graveyard.join(format!("{name}.{}", found.ino())))?;
            }
        }
    }
    Ok(())
}
