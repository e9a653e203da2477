// Applies the chosen theme before the first paint. A module would run too late.
try {
  document.documentElement.dataset.theme = localStorage.getItem("bessemer.theme") ?? "system";
} catch {
  // Storage is disabled, so the system's theme applies.
}
