#include "runtime/api/web_ui.hpp"

#include <algorithm>
#include <utility>

#include "runtime/api/responses.hpp"
#include "runtime/base/os/input_file.hpp"
#include "runtime/base/text/hex.hpp"
#include "runtime/base/text/sha256.hpp"

namespace blixard::api {
namespace {

constexpr std::string_view page_headers =
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; "
    "img-src 'self'; font-src 'self'; connect-src 'self'; manifest-src 'self'; base-uri 'none'; "
    "form-action 'none'; frame-ancestors 'none'\r\n"
    "X-Content-Type-Options: nosniff\r\n"
    "X-Frame-Options: DENY\r\n"
    "Referrer-Policy: same-origin\r\n"
    "Cross-Origin-Opener-Policy: same-origin\r\n"
    "Cross-Origin-Resource-Policy: same-origin\r\n"
    "Cache-Control: no-cache\r\n";  // revalidate by ETag on every load

/// Returns true if the path can neither escape the directory nor name a hidden file.
bool is_plain_path(std::string_view path) {
  constexpr std::string_view allowed =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-./";
  return path.find_first_not_of(allowed) == std::string_view::npos &&
         path.find("/.") == std::string_view::npos;
}

}  // namespace

page_files::page_files(std::span<const page_file> files, std::string directory)
    : directory_(std::move(directory)) {
  for (const auto& f : files) {
    sha256 hash;
    hash.add(f.bytes);
    files_.emplace(f.path, cached_file{f, "\"" + hex_encode(hash.end().substr(0, 12)) + "\""});
  }
}

/// Serves only files with an extension that a built-in file also has.
std::optional<http_answer> page_files::from_directory(std::string_view path) const {
  const auto dot = path.rfind('.');
  if (directory_.empty() || dot == std::string_view::npos || !is_plain_path(path))
    return std::nullopt;
  const auto same_extension = std::ranges::find_if(
      files_, [&](const auto& one) { return one.first.ends_with(path.substr(dot)); });
  if (same_extension == files_.end()) return std::nullopt;
  auto bytes = read_named_file(directory_ + std::string(path));
  if (!bytes) return std::nullopt;
  return http_answer{.content_type = same_extension->second.file.content_type,
                     .headers = std::string(page_headers),
                     .body = std::move(*bytes)};
}

http_answer page_files::answer(const http_request& request) const {
  const std::string_view path = request.path == "/" ? "/index.html" : request.path;
  if (auto changed = from_directory(path)) return std::move(*changed);
  const auto found = files_.find(path);
  if (found == files_.end())
    return failure(make_error(errc::not_found, "the web UI has no such file",
                              "the web UI is at /, and the API is under /v1"));
  const auto& [file, tag] = found->second;
  auto headers = std::string(page_headers) + "ETag: " + tag + "\r\n";
  if (request.lists("if-none-match", tag))
    return {.status = 304, .content_type = {}, .headers = std::move(headers)};
  return {.content_type = file.content_type,
          .headers = std::move(headers),
          .body = std::string(file.bytes)};
}

}  // namespace blixard::api
