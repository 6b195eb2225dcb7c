//! Forwards TCP connections between ports, as a link that can be cut or a name that can be switched.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Its threads end with the process.
#[derive(Clone, Default)]
pub struct Relay {
    target: Arc<AtomicU16>,
    /// No connection gets through.
    is_cut: Arc<AtomicBool>,
    /// Existing connections get one more response.
    ends_after_response: Arc<AtomicBool>,
    delay: Arc<Mutex<Duration>>,
    streams: Arc<Mutex<Vec<TcpStream>>>,
}

impl Relay {
    pub fn between(port: u16, to: u16) -> Relay {
        let relay = Relay::default();
        relay.switch_to(to);
        let listener = TcpListener::bind(("127.0.0.1", port)).expect("the port is free");
        let own = relay.clone();
        std::thread::spawn(move || {
            for near in listener.incoming().map_while(Result::ok) {
                let to = own.target.load(Ordering::SeqCst);
                let far =
                    TcpStream::connect(("127.0.0.1", to)).ok().filter(|_| !own.is_cut.load(Ordering::SeqCst));
                if let Some(far) = far {
                    own.carry(&near, &far, &Arc::default());
                    own.carry(&far, &near, &own.ends_after_response);
                }
            }
        });
        relay
    }

    fn carry(&self, from: &TcpStream, to: &TcpStream, ends_now: &Arc<AtomicBool>) {
        let (mut from, mut to) =
            (from.try_clone().expect("a second handle"), to.try_clone().expect("a second handle"));
        let (ends_now, delay) = (Arc::clone(ends_now), *self.delay.lock().expect("no thread panics"));
        self.streams.lock().expect("no thread panics").push(from.try_clone().expect("a second handle"));
        std::thread::spawn(move || {
            let mut buffer = vec![0; 64 * 1024];
            while let Ok(n @ 1..) = from.read(&mut buffer) {
                std::thread::sleep(delay);
                if to.write_all(&buffer[..n]).is_err() || ends_now.load(Ordering::SeqCst) {
                    break;
                }
            }
            let _ = to.shutdown(Shutdown::Both);
        });
    }

    /// Applies to new connections, like a change in DNS.
    pub fn switch_to(&self, port: u16) {
        self.target.store(port, Ordering::SeqCst);
    }

    /// Applies to each direction of new connections.
    pub fn set_delay(&self, delay: Duration) {
        *self.delay.lock().expect("no thread panics") = delay;
    }

    pub fn set_cut(&self, is_cut: bool) {
        self.is_cut.store(is_cut, Ordering::SeqCst);
        if is_cut {
            self.streams
                .lock()
                .expect("no thread panics")
                .drain(..)
                .for_each(|stream| drop(stream.shutdown(Shutdown::Both)));
        }
    }

    pub fn cut(&self, length: Duration) {
        self.set_cut(true);
        std::thread::sleep(length);
        self.set_cut(false);
    }

    /// Cuts the connection between a response and the next request.
    pub fn cut_after_responses(&self, length: Duration) {
        self.ends_after_response.store(true, Ordering::SeqCst);
        self.is_cut.store(true, Ordering::SeqCst);
        std::thread::sleep(length);
        self.ends_after_response.store(false, Ordering::SeqCst);
        self.is_cut.store(false, Ordering::SeqCst);
    }
}
