// Applies the chosen theme before the first paint. A module would run too late.
try {
  document.documentElement.dataset.theme = localStorage.getItem("bessemer.theme") ?? "system";
} catch {
  // Storage is disabled, so the system's theme applies.
}

// The icon's URL is relative, and browsers resolve it again after each change of the view.
for (const link of document.querySelectorAll("link")) link.setAttribute("href", link.href);
