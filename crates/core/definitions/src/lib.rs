//! Apps and jobs as people write them, in files for the command line and in forms of the web pages.
//!
//! [`syntax`] parses the text, [`variables`] fills in values, and [`fields`] converts it to the JSON of the API. In the
//! other direction, [`short_form`] removes the defaults from a stored definition, and [`yaml`] writes it.

mod field_hints;
pub mod fields;
pub mod foreign_formats;
mod node_paths;
pub mod pod;
mod scalars;
pub mod short_form;
pub mod syntax;
pub mod variables;
pub mod yaml;
mod yaml_reader;
