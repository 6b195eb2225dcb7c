//! Security code that client and server share: settings, key stores, login modules and SCRAM computations.

pub(crate) mod certificate_end;
pub(crate) mod iam;
pub(crate) mod jaas;
mod key_error;
pub(crate) mod pem;
pub(crate) mod scram;
pub(crate) mod settings;
pub(crate) mod stores;
pub(crate) mod trust;
pub(crate) mod unsupported;
pub(crate) mod verifiers;

pub use certificate_end::CertificateEnd;
pub use key_error::KeyError;
pub use scram::{new_salt, salted_password, scram_credential};
pub use settings::SecurityError;
pub use stores::read_small_file;
pub use unsupported::unsupported_setting;
