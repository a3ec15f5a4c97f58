//! Sends input to a server over an in-memory connection.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::runtime::{Builder, Runtime};

/// The number of yields after which the server counts as idle. A request passes through about ten tasks, which
/// wait only for in-memory operations.
const IDLE_YIELDS: usize = 200;

/// Creates a runtime that runs all tasks on the calling thread, so that their panics are recorded.
///
/// # Panics
/// Panics if the operating system is out of resources.
pub(super) fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("create a Tokio runtime")
}

/// Sends `bytes` to the server that `serve` starts, and returns its output up to the point where it is idle.
pub(super) async fn exchange<F>(bytes: &[u8], serve: impl FnOnce(DuplexStream) -> F) -> Vec<u8>
where
    F: Future<Output = ()> + 'static + Send,
{
    let (client, server) = duplex(1 << 20);
    let serving = tokio::spawn(serve(server));
    let (mut reader, mut writer) = tokio::io::split(client);
    let sent = bytes.to_vec();
    let sending = tokio::spawn(async move {
        // The server may close the connection early.
        let _ = writer.write_all(&sent).await;
        writer
    });
    let receiving = tokio::spawn(async move {
        let mut response = Vec::new();
        let _ = reader.read_to_end(&mut response).await;
        response
    });
    for _ in 0..IDLE_YIELDS {
        tokio::task::yield_now().await;
    }
    // Dropping the server's end of the connection gives the reader end-of-file.
    serving.abort();
    sending.abort();
    receiving.await.unwrap_or_default()
}

/// Sends `bytes` to the server that `serve` starts, and returns its output until it closes the connection. Unlike
/// [`exchange`], this waits for work on other threads.
pub(super) async fn exchange_until_closed<F>(bytes: &[u8], serve: impl FnOnce(DuplexStream) -> F) -> Vec<u8>
where
    F: Future<Output = ()> + 'static + Send,
{
    let (client, server) = duplex(1 << 20);
    let (mut reader, mut writer) = tokio::io::split(client);
    let mut response = Vec::new();
    // The server may close the connection early.
    let _ = tokio::join!(serve(server), writer.write_all(bytes), reader.read_to_end(&mut response));
    response
}
