//! The process that serves names, stable ports and routes.
