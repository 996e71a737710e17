// The files of the web page, as the build has put them into the program: those of apps/page/site,
// and the terminal.
#pragma once

#include <span>
#include <string_view>

namespace blixard::page {

struct file {
  std::string_view path;          // as in a URL: "/index.html", "/screens/vm.js"
  std::string_view content_type;  // the whole value of the header
  std::string_view bytes;
};

/// Sorted by path. They live as long as the program.
[[nodiscard]] std::span<const file> files();

}  // namespace blixard::page
