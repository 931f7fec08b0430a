# Generated from crates/crd: cargo run -p tidemill-crd --example generate
