//! Generates acknowledged writes by applying distinct cluster configurations.

use crate::problem::{BenchError, ErrorContext as _};
use api::ApplyRequest;
use api::client::Client;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Returns a cluster configuration that differs from all previous ones.
fn declaration() -> String {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    format!(
        "# {number}\n[cluster]\nname = \"bench\"\n\n[[group]]\nname = \"web\"\n[[group.resource]]\nname = \"ip\"\n\
         type = \"ip-address\"\naddress = \"10.99.0.{}/24\"\n",
        number % 250 + 1
    )
}

/// Performs one write and returns its latency.
pub(crate) async fn write(client: &Client) -> Result<Duration, BenchError> {
    let request = ApplyRequest { text: declaration(), ..ApplyRequest::default() };
    let begun = Instant::now();
    client.apply(&request).await.with_context(|| "applying a cluster configuration".to_owned())?;
    Ok(begun.elapsed())
}

/// Writes sequentially until `until`, and returns the number of writes.
pub(crate) async fn write_until(client: &Client, until: Instant) -> Result<u64, BenchError> {
    let mut count = 0;
    while Instant::now() < until {
        write(client).await?;
        count += 1;
    }
    Ok(count)
}
