#include "runtime/images/detect_format.hpp"

#include <sys/stat.h>

#include <algorithm>
#include <cctype>
#include <string_view>
#include <utility>

#include "messages/limits.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/formats/qcow2.hpp"
#include "runtime/images/cd.hpp"
#include "runtime/images/files.hpp"
#include "runtime/images/program.hpp"
#include "runtime/vm/qemu/image.hpp"

namespace blixard::images {
namespace {

constexpr std::size_t head_bytes = 4 * limits::KiB;

/// No disk starts with plain text. Such a file is probably an HTTP error page or a script.
bool is_text(const std::string& head) {
  return !head.empty() && std::ranges::none_of(head, [](char c) {
    const auto byte = static_cast<unsigned char>(c);
    return byte < 0x20 && c != '\n' && c != '\r' && c != '\t' && c != '\f' && c != '\x1b';
  });
}

formats::qcow2_header qcow2_header_in(std::string_view head) {
  return formats::parse_qcow2_header(formats::in_memory(head)).value_or(formats::qcow2_header{});
}

void rename_in(std::string& text, const std::string& path, const std::string& shown) {
  for (auto at = text.find(path); at != std::string::npos; at = text.find(path, at + shown.size()))
    text.replace(at, path.size(), shown);
}

/// Returns a name for the download of `url` that needs no escaping.
std::string download_name(std::string_view url) {
  url = url.substr(0, url.find_first_of("?#"));
  std::string out;
  for (const char c : url.substr(url.rfind('/') + 1))
    if (std::isalnum(static_cast<unsigned char>(c)) != 0 ||
        (!out.empty() && (c == '.' || c == '-' || c == '_')))
      out += c;
  return out.empty() ? "image" : out;
}

/// Replaces the node's temporary `path` with the name that the user gave. A hint is a shell command
/// for a local file, so for a URL it starts with the download.
error with_shown_name(error e, const std::string& path, const std::string& shown) {
  rename_in(e.message, path, shown);
  if (path == shown || e.hint.find(path) == std::string::npos) return e;
  const bool is_download = shown.starts_with("http://") || shown.starts_with("https://");
  auto quoted = shown;
  rename_in(quoted, "'", "'\\''");
  rename_in(e.hint, path, is_download ? download_name(shown) : quoted);
  if (is_download)
    e.hint = "curl -gfL '" + quoted + "' -o '" + download_name(shown) + "' && " + e.hint +
             "; then add the result instead of the URL, without the checksum";
  return e;
}

tl::expected<image_info, error> detect(const std::string& path) {
  struct stat info {};
  if (::stat(path.c_str(), &info) != 0) return tl::unexpected(system_error(path));
  if (!S_ISREG(info.st_mode))
    return tl::unexpected(make_error(errc::invalid_argument, path + " is not a regular file"));
  auto format = cd_in(path) ? std::string{"raw"} : vm::find_image_format(path);
  if (!format) return tl::unexpected(format.error());
  const auto head = read_file(path, head_bytes);
  if (!head) return tl::unexpected(head.error());
  if (*format == "raw") {
    if (is_text(*head))
      return tl::unexpected(make_error(errc::unsupported,
                                       path + " is a text file, not a disk image",
                                       "use a qcow2 or raw disk image; for the descriptor of a VM, "
                                       "see `help vm import`"));
    return image_info{"raw", formats::whole_sectors(static_cast<std::uint64_t>(info.st_size))};
  }
  if (auto alone = vm::check_named_files(path, {}); !alone) return tl::unexpected(alone.error());
  const auto size = qcow2_header_in(*head).disk_bytes;
  if (size == 0)
    return tl::unexpected(make_error(errc::unsupported, path + " is an image of an empty disk"));
  return image_info{"qcow2", size};
}

}  // namespace

tl::expected<image_info, error> detect_format(const std::string& path, const std::string& shown) {
  return detect(path).map_error(
      [&](error e) { return with_shown_name(std::move(e), path, shown); });
}

tl::expected<void, error> check_complete(const std::string& path, const image_info& info,
                                         const std::string& shown,
                                         const std::function<bool()>& keep_going) {
  if (info.format != "qcow2") return check_cd_complete(path, shown);
  const auto damaged = [&] {
    return tl::unexpected(make_error(errc::invalid_argument, shown + " is incomplete or damaged",
                                     "copy or download it again, and compare its sha256"));
  };
  const auto head = read_file(path, head_bytes);
  if (!head) return tl::unexpected(head.error());
  const auto header = qcow2_header_in(*head);
  if (!header.fits(size_of(path))) return damaged();
  constexpr int leaked_clusters_exit_code = 3;
  auto done = run_program({"qemu-img", "check", "-f", "qcow2", path}, keep_going,
                          leaked_clusters_exit_code);
  if (done || done.error().code != errc::internal) return done;
  if (!header.needs_repair) return damaged();
  // Another copy of such a file has the same fault.
  return tl::unexpected(with_shown_name(
      make_error(errc::invalid_argument, path + " needs a repair: QEMU did not close it cleanly",
                 "qemu-img check -r all '" + path + "' repairs it, if no VM is using it"),
      path, shown));
}

}  // namespace blixard::images
