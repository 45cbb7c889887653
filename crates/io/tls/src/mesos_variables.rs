//! The `LIBPROCESS_SSL_*` variables of Mesos (`3rdparty/libprocess/src/openssl.cpp`).

use crate::TlsError;

/// A variable that restricts TLS in a way that Regency does not support.
struct UnsupportedVariable {
    name: &'static str,
    /// A value that restricts nothing, and is accepted.
    harmless_value: Option<&'static str>,
    /// What Regency does instead, for the error message.
    actual_behavior: &'static str,
}

const UNSUPPORTED: [UnsupportedVariable; 3] = [
    UnsupportedVariable {
        name: "CIPHERS",
        harmless_value: None,
        actual_behavior: "only ECDHE with AES-GCM or ChaCha20 is used",
    },
    UnsupportedVariable {
        name: "ECDH_CURVES",
        harmless_value: Some("auto"),
        actual_behavior: "X25519, P-256 and P-384 are used",
    },
    UnsupportedVariable {
        name: "VERIFY_DEPTH",
        harmless_value: None,
        actual_behavior: "chains are limited by pathlen in the certificates of CAs",
    },
];

/// The variables of a process. Methods take their names without `LIBPROCESS_SSL_`.
pub(crate) struct MesosVariables<F> {
    /// Reads an environment variable by its full name.
    pub(crate) lookup: F,
}

impl<F: Fn(&str) -> Option<String>> MesosVariables<F> {
    /// The value of `LIBPROCESS_SSL_{name}`, unless it is empty.
    pub(crate) fn value(&self, name: &str) -> Option<String> {
        let value = (self.lookup)(&format!("LIBPROCESS_SSL_{name}"));
        regency_runtime::text::non_blank(value.as_deref()).map(str::to_owned)
    }

    pub(crate) fn boolean(&self, name: &str) -> Result<Option<bool>, TlsError> {
        match self.value(name).as_deref() {
            Some("true" | "1") => Ok(Some(true)),
            Some("false" | "0") => Ok(Some(false)),
            None => Ok(None),
            Some(other) => Err(TlsError::Setting(format!(
                "LIBPROCESS_SSL_{name} is '{other}'; set it to true or false"
            ))),
        }
    }

    pub(crate) fn is_true(&self, name: &str) -> Result<bool, TlsError> {
        Ok(self.boolean(name)? == Some(true))
    }

    /// Refuses to run without TLS if the deprecated variable `SSL_ENABLED` would turn TLS on in Mesos.
    pub(crate) fn check_deprecated_prefix(&self) -> Result<(), TlsError> {
        let is_enabled = matches!((self.lookup)("SSL_ENABLED").as_deref(), Some("true" | "1"));
        if is_enabled && self.value("ENABLED").is_none() {
            Err(TlsError::Setting(
                "SSL_ENABLED is set, and the SSL_* variables of Mesos are not read; rename them to \
                 LIBPROCESS_SSL_*, or give --tls=off"
                    .to_owned(),
            ))
        } else {
            Ok(())
        }
    }

    /// Refuses restrictions that would be ignored.
    pub(crate) fn check_restrictions(&self) -> Result<(), TlsError> {
        let refuse = |name: &str, actual_behavior: &str| {
            Err(TlsError::Setting(format!(
                "LIBPROCESS_SSL_{name} is not supported: {actual_behavior}; unset it"
            )))
        };
        for variable in UNSUPPORTED {
            if let Some(value) = self.value(variable.name)
                && Some(value.as_str()) != variable.harmless_value
            {
                return refuse(variable.name, variable.actual_behavior);
            }
        }
        match self.boolean("ENABLE_TLS_V1_2")? {
            Some(false) => refuse("ENABLE_TLS_V1_2", "TLS 1.2 and 1.3 are always accepted"),
            Some(true) | None => Ok(()),
        }
    }
}
