// Serves the web UI's files, with restrictive security headers.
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
  /// The files' bytes must outlive this object. Files in `directory`, if it is not empty, override
  /// the built-in ones and are read on every request.
  page_files(std::span<const page_file> files, std::string directory);

  [[nodiscard]] http_answer answer(const http_request& request) const;

 private:
  struct cached_file {
    page_file file;
    std::string tag;  // ETag
  };
  [[nodiscard]] std::optional<http_answer> from_directory(std::string_view path) const;

  std::map<std::string_view, cached_file> files_;
  const std::string directory_;
};

}  // namespace blixard::api
