//! A secret, and the output in which it is masked.
#![no_main]

bessemer_fuzz::target!(bessemer_shim::fuzz::secret_mask);
