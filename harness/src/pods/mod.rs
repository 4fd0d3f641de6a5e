//! Runs the harness in pods of Kubernetes.

pub(crate) mod image;
