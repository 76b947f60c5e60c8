//! What a backup tells while it runs.

use crate::Manifest;

/// The bytes of one backup or restore point.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transfer {
    /// That are known to need sending so far, those that are sent included.
    pub expected: u64,
    /// That are sent.
    pub sent: u64,
    /// That the target had already.
    pub kept: u64,
}

/// A backup or restore point that is on stable storage.
#[derive(Debug)]
pub struct Made<'a> {
    /// Its whole path or address.
    pub path: String,
    /// What it has.
    pub manifest: &'a Manifest,
    /// What it took.
    pub transfer: Transfer,
    /// For how long at most its cut has held back FINs.
    pub held_ms: Option<u64>,
}

/// Shows an operator what happens.
pub trait Observer {
    /// Something is worth knowing, and stops nothing.
    fn note(&self, text: &str);
    /// More bytes are sent.
    fn progress(&self, transfer: Transfer);
    /// The transfer is over, whether or not it has succeeded.
    fn transfer_ended(&self);
    /// A backup or restore point is made.
    fn made(&self, made: &Made<'_>);
}
