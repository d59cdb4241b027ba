//! Whether a program still has a file open for writing.

use std::path::Path;

/// False if that is unknown: on a share, or for a file of another user without `CAP_LEASE`.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "neither std nor rustix has leases")]
pub(super) fn has_writer(path: &Path) -> bool {
    use std::os::fd::AsRawFd as _;

    /// ext4, XFS, Btrfs, ZFS, F2FS, tmpfs and overlayfs. NFS and SMB also refuse a lease for other reasons.
    const LOCAL: [u32; 7] = [
        0xEF53,
        0x5846_5342,
        0x9123_683E,
        0x2FC1_2FC1,
        0xF2F5_2010,
        0x0102_1994,
        0x794C_7630,
    ];
    /// The crate `libc` lacks it.
    const F_SETSIG: libc::c_int = 10;

    let Ok(file) = super::folder::open(path) else {
        return false;
    };
    if !rustix::fs::fstatfs(&file).is_ok_and(|it| LOCAL.contains(&(it.f_type as u32))) {
        return false;
    }
    // Linux refuses a read lease while a writer has the file open. The lease ends with `file`. A writer that
    // comes before then causes a signal: by default SIGIO, which would end the process. SIGURG is ignored.
    // SAFETY: the descriptor is open, and both commands take an integer.
    let is_refused = unsafe {
        libc::fcntl(file.as_raw_fd(), F_SETSIG, libc::SIGURG) == 0
            && libc::fcntl(file.as_raw_fd(), libc::F_SETLEASE, libc::F_RDLCK) != 0
    };
    is_refused && std::io::Error::last_os_error().kind() == std::io::ErrorKind::WouldBlock
}

/// Only Linux can tell.
#[cfg(not(target_os = "linux"))]
pub(super) fn has_writer(_: &Path) -> bool {
    false
}
