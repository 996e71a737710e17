// The web UI's files, which the build embeds in the program: everything in apps/page/site, plus the
// bundled xterm.js, noVNC and dygraphs.
#pragma once

#include <span>
#include <string_view>

namespace blixard::page {

struct file {
  std::string_view path;          // the URL path: "/index.html", "/screens/vm.js"
  std::string_view content_type;  // the value of the Content-Type header
  std::string_view bytes;
};

/// Returns the files, sorted by path. They have static storage duration.
[[nodiscard]] std::span<const file> files();

}  // namespace blixard::page
