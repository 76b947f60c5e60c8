//! Computes figures.

mod figures;
mod oldest;
mod statistics;
