//! YAML and plain text, without any knowledge of Compose: the parser and its tree, interpolation of variables, `.env`
//! files, typed scalars, and the writer.

pub(crate) mod dotenv;
pub(crate) mod interpolation;
pub(crate) mod parser;
pub(crate) mod plain_scalar;
pub(crate) mod scalar;
pub(crate) mod source_file;
pub(crate) mod tree;
pub(crate) mod writer;

pub(crate) use parser::parse;
