//! Holds the kernel's network configuration lock (RTNL) for as long as a test requires.
//!
//! In production, the lock is held while containers are created or removed, a network card is reset, or its
//! driver hangs. It is global across namespaces. While it is held, interfaces and addresses cannot be listed,
//! added or removed, but packets still flow.
//!
//! The lock is taken with a request that the kernel executes under it: SIOCETHTOOL with ETHTOOL_SFEATURES on the
//! loopback interface, changing nothing. The second half of the request lies in an unpopulated page, and a
//! `userfaultfd` delays the page fault. The lock is always released when the process exits, because the kernel
//! resolves the fault itself once the descriptor is closed.
#![allow(unsafe_code, reason = "ioctl(2) reads and writes through addresses in its argument")]

use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::thread::JoinHandle;
use std::{io, ptr};

/// The lock is held until this value is dropped.
#[derive(Debug)]
#[must_use = "dropping it releases the lock"]
pub struct NetworkLock {
    faults: OwnedFd,
    missing: MissingPage,
    holder: Option<JoinHandle<()>>,
}

/// The address range of the unpopulated second page.
#[derive(Debug, Clone, Copy)]
struct MissingPage {
    address: usize,
    length: usize,
}

/// `UFFDIO_API`, `UFFDIO_REGISTER`, `UFFDIO_ZEROPAGE`: as in linux/userfaultfd.h.
const UFFDIO_API: libc::c_ulong = 0xc018_aa3f;
const UFFDIO_REGISTER: libc::c_ulong = 0xc020_aa00;
const UFFDIO_ZEROPAGE: libc::c_ulong = 0xc020_aa04;
const API_VERSION: u64 = 0xaa;
const UFFDIO_REGISTER_MODE_MISSING: u64 = 1;

/// `SIOCETHTOOL`, and `ETHTOOL_SFEATURES` with its number of words.
const SIOCETHTOOL: libc::c_ulong = 0x8946;
const SET_FEATURES: [u32; 2] = [0x3b, 2];

impl NetworkLock {
    /// Acquires the lock, waiting for the current holder to release it.
    pub fn hold() -> io::Result<Self> {
        // SAFETY: the call takes only flags and returns a new descriptor or -1.
        let faults = unsafe {
            let number = libc::syscall(libc::SYS_userfaultfd, libc::O_CLOEXEC);
            let number = i32::try_from(number).ok().filter(|number| *number >= 0);
            OwnedFd::from_raw_fd(number.ok_or_else(io::Error::last_os_error)?)
        };
        userfaultfd_ioctl(&faults, UFFDIO_API, &mut [API_VERSION, 0, 0])?;
        let (first, missing) = map_pages()?;
        let range = [missing.address as u64, missing.length as u64];
        userfaultfd_ioctl(
            &faults,
            UFFDIO_REGISTER,
            &mut [range[0], range[1], UFFDIO_REGISTER_MODE_MISSING, 0],
        )?;
        // The request header is at the end of the first page, and the rest is in the unpopulated page.
        let request = missing.address - size_of_val(&SET_FEATURES);
        // SAFETY: the first page is mapped, writable and not shared yet, and the header fits before its end.
        unsafe { ptr::copy_nonoverlapping(SET_FEATURES.as_ptr().cast::<u8>(), request as *mut u8, 8) };
        debug_assert!(first <= request);
        let holder = std::thread::spawn(move || issue_ethtool_request(request));
        let held = Self { faults, missing, holder: Some(holder) };
        held.wait_for_page_fault()?;
        Ok(held)
    }

    /// Waits for the page fault, which indicates that the lock is held.
    fn wait_for_page_fault(&self) -> io::Result<()> {
        let mut message = [0_u8; 32];
        rustix::io::read(&self.faults, &mut message)?;
        Ok(())
    }
}

impl Drop for NetworkLock {
    fn drop(&mut self) {
        let range = [self.missing.address as u64, self.missing.length as u64];
        let populated = userfaultfd_ioctl(&self.faults, UFFDIO_ZEROPAGE, &mut [range[0], range[1], 0, 0]);
        if populated.is_ok()
            && let Some(holder) = self.holder.take()
        {
            // The thread returns no result.
            let _ = holder.join();
        }
    }
}

fn userfaultfd_ioctl<const N: usize>(
    faults: &OwnedFd,
    what: libc::c_ulong,
    argument: &mut [u64; N],
) -> io::Result<()> {
    // SAFETY: for each of the three requests, the caller passes an array of the size that the kernel
    // expects. The kernel accesses it only during the call.
    let result = unsafe { libc::ioctl(faults.as_raw_fd(), what, argument.as_mut_ptr()) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Maps two pages. They are never unmapped, because the kernel may still be reading them.
fn map_pages() -> io::Result<(usize, MissingPage)> {
    // SAFETY: `sysconf` only returns a number.
    let length = usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).unwrap_or(4096);
    let (access, flags) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    // SAFETY: this creates an anonymous mapping at an address chosen by the kernel, so it affects no memory in use.
    let first = unsafe { libc::mmap(ptr::null_mut(), length * 2, access, flags, -1, 0) };
    if first == libc::MAP_FAILED {
        return Err(io::Error::last_os_error());
    }
    let first = first as usize;
    Ok((first, MissingPage { address: first + length, length }))
}

/// Issues the ethtool request, which blocks with the lock held until the page is populated.
fn issue_ethtool_request(request: usize) {
    let Ok(socket) = std::net::UdpSocket::bind("127.0.0.1:0") else { return };
    // SAFETY: `ifreq` is plain data, for which all zeros is a valid value.
    let mut interface: libc::ifreq = unsafe { std::mem::zeroed() };
    interface.ifr_name[0] = libc::c_char::from_ne_bytes(*b"l");
    interface.ifr_name[1] = libc::c_char::from_ne_bytes(*b"o");
    interface.ifr_ifru.ifru_data = request as *mut libc::c_char;
    // SAFETY: the interface name is NUL-terminated, and the request lies in two pages that stay mapped.
    unsafe { libc::ioctl(socket.as_raw_fd(), SIOCETHTOOL, &raw mut interface) };
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::{Command, Stdio};
    use std::time::Duration;

    #[test]
    #[ignore = "cargo xtask test"]
    fn listing_interfaces_blocks_until_lock_is_released() {
        let name = "listing_interfaces_blocks_until_lock_is_released";
        let _slot = crate::Slot::exclusive().unwrap();
        let held = match NetworkLock::hold() {
            Ok(held) => held,
            Err(error) => return crate::skip(name, &format!("no userfaultfd: {error}")),
        };
        let mut listing = Command::new("ip").args(["link", "show"]).stdout(Stdio::null()).spawn().unwrap();
        std::thread::sleep(Duration::from_millis(200));
        assert!(listing.try_wait().unwrap().is_none(), "`ip link show` blocks while the lock is held");
        drop(held);
        assert!(listing.wait().unwrap().success());
    }
}
