//! Apps and jobs as people write them, in files for the command line and in forms of the web pages.
//!
//! [`syntax`] parses the text, and [`fields`] converts it to the JSON of the API.

pub mod fields;
pub mod pod;
pub mod syntax;
