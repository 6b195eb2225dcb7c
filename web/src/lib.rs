//! HTTP listeners and a pooled HTTP client, on `host`.
