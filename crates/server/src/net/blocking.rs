//! Long calculations inside the task of a connection.

/// Runs `work` on this thread, while another thread serves the other connections.
pub(super) async fn in_place<T>(work: impl FnOnce() -> T) -> T {
    let result = tokio::task::block_in_place(work);
    // The runtime may have ended meanwhile. Then it drops the task here, before a timer can panic.
    tokio::task::yield_now().await;
    result
}

#[cfg(test)]
#[test]
fn task_does_not_outlive_its_runtime() {
    use std::sync::mpsc::channel;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let ((report, reports), (resume, resumed)) = (channel(), channel::<()>());
    // The runtime drops its tasks when it ends, and that lets the work finish.
    runtime.spawn(async move {
        let _resume = resume;
        std::future::pending::<()>().await
    });
    runtime.spawn(async move {
        let own = report.clone();
        let _ = in_place(move || (own.send("works"), resumed.recv())).await;
        report.send("continues").unwrap();
    });
    assert_eq!(reports.recv(), Ok("works"));
    runtime.shutdown_background();
    assert_eq!(reports.recv().ok(), None);
}
