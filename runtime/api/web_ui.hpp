// The files of the web page, with the headers that keep a browser from doing more with them.
#pragma once

#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "messages/http.hpp"

namespace blixard::api {

struct page_file {
  std::string_view path;  // "/index.html"
  std::string_view content_type;
  std::string_view bytes;
};

class page_files {
 public:
  /// The files' bytes outlive this. `folder`: has files that take their places, and is read for
  /// each request; empty: there is none.
  page_files(std::span<const page_file> files, std::string directory);

  [[nodiscard]] http_answer answer(const http_request& request) const;

 private:
  struct known {
    page_file file;
    std::string tag;  // ETag
  };
  [[nodiscard]] std::optional<http_answer> from_directory(std::string_view path) const;

  std::map<std::string_view, known> files_;
  const std::string directory_;
};

}  // namespace blixard::api
