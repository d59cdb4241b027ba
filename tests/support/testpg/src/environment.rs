//! Removes the developer's `PG…` variables from each test program that uses this crate.
//!
//! sqlx reads them whenever it parses an address, and an address cannot override all of them. A test cannot
//! safely change variables while other tests run, so the loader calls this before `main`.

#![expect(unsafe_code, reason = "no thread exists yet that could read the environment")]

#[used]
#[cfg_attr(target_os = "macos", unsafe(link_section = "__DATA,__mod_init_func"))]
#[cfg_attr(not(target_os = "macos"), unsafe(link_section = ".init_array"))]
static BEFORE_MAIN: extern "C" fn() = remove_postgres_variables;

extern "C" fn remove_postgres_variables() {
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"PG") {
            // SAFETY: the process has only this thread.
            unsafe { std::env::remove_var(name) };
        }
    }
}
