// See user_data.hpp.
#include "runtime/cli/commands/vm/user_data.hpp"

#define ZLIB_CONST
#include <zlib.h>

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "messages/http.hpp"
#include "messages/limits.hpp"
#include "runtime/base/text/base64.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/commands/vm/guest_yaml.hpp"
#include "runtime/model/known_images.hpp"

namespace blixard::cli {
namespace {

constexpr std::size_t checked_user_data_max_bytes = limits::MiB;  // more is passed unchecked
constexpr int user_data_nesting_max = 4;                          // deeper parts are too
constexpr std::size_t mime_version_within_bytes = 4096;           // where cloud-init looks for it
constexpr std::string_view user_data_blanks = " \t\r\n";
constexpr std::string_view utf8_mark = "\xEF\xBB\xBF";

// ---------------------------------------------------------------- formats

enum class data_format : std::uint8_t { config, archive, patch, jinja, mime, windows, other };

struct format_row {
  std::string_view begin;
  data_format format;
  seed_reader reader;
};

/// The first row that matches applies.
constexpr auto user_data_formats = std::to_array<format_row>({
    {"#cloud-config-archive", data_format::archive, seed_reader::cloud_init},
    {"#cloud-config-jsonp", data_format::patch, seed_reader::cloud_init},
    {"#cloud-config", data_format::config, seed_reader::either},
    {"## template: jinja", data_format::jinja, seed_reader::either},
    {"#!", data_format::other, seed_reader::either},
    {"#include", data_format::other, seed_reader::cloud_init},
    {"#cloud-boothook", data_format::other, seed_reader::cloud_init},
    {"#part-handler", data_format::other, seed_reader::cloud_init},
    {"#upstart-job", data_format::other, seed_reader::cloud_init},
    {"-----BEGIN CERTIFICATE-----", data_format::windows, seed_reader::cloudbase_init},
});

std::string_view without_leading_blanks(std::string_view text) {
  return text.substr(std::min(text.find_first_not_of(user_data_blanks), text.size()));
}

bool has_ignoring_case(std::string_view text, std::string_view word) {
  const auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? c - 'A' + 'a' : c; };
  return !std::ranges::search(text, word, {}, lower, lower).empty();
}

bool is_gzip_data(std::string_view bytes) { return bytes.starts_with("\x1f\x8b"); }

/// cloudbase-init looks at the bytes, in any encoding that extends ASCII, and ignores their case.
bool is_windows_script(std::string_view bytes) {
  const auto begins = [](std::string_view text, std::string_view word) {
    return equal_ignoring_case(text.substr(0, word.size()), word);
  };
  return begins(bytes, "#ps1") ||
         ((begins(bytes, "rem ") || begins(bytes, "rem\t")) &&
          begins(without_leading_blanks(bytes.substr(3)), "cmd")) ||
         has_ignoring_case(bytes, "<script>") || has_ignoring_case(bytes, "<powershell>");
}

/// In the lines of the table, cloud-init ignores case and leading blanks, and cloudbase-init does
/// not.
std::optional<format_row> format_of_user_data(std::string_view text) {
  const auto start = without_leading_blanks(text);
  for (auto row : user_data_formats) {
    if (text.starts_with(row.begin) || (row.begin.starts_with('-') && start.starts_with(row.begin)))
      return row;
    if (row.reader != seed_reader::cloudbase_init &&
        equal_ignoring_case(start.substr(0, row.begin.size()), row.begin))
      return format_row{row.begin, row.format, seed_reader::cloud_init};
  }
  const bool has_version =
      has_ignoring_case(text.substr(0, mime_version_within_bytes), "MIME-Version:");
  const bool is_multipart = text.substr(0, text.find("\n\n")).contains("Content-Type: multipart");
  if (has_version || is_multipart)
    return format_row{{},
                      data_format::mime,
                      !is_multipart  ? seed_reader::cloud_init
                      : !has_version ? seed_reader::cloudbase_init
                                     : seed_reader::either};
  if (is_windows_script(text))
    return format_row{{}, data_format::windows, seed_reader::cloudbase_init};
  return std::nullopt;
}

// ---------------------------------------------------------------- encodings

std::optional<std::string> from_base64_lines(std::string_view text) {
  std::string digits{text};
  std::erase_if(digits, [](char c) { return user_data_blanks.contains(c); });
  return base64_decode(digits);
}

std::optional<std::string> user_data_in_base64(std::string_view text) {
  auto bytes = from_base64_lines(text);
  if (bytes && (is_gzip_data(*bytes) || format_of_user_data(plain_text(*bytes).value_or(""))))
    return bytes;
  return std::nullopt;
}

/// Returns nullopt if the data is damaged. Stops after checked_user_data_max_bytes.
std::optional<std::string> gunzipped(std::string_view bytes) {
  constexpr int gzip_window_bits = 16 + MAX_WBITS;
  std::string out(checked_user_data_max_bytes + 1, '\0');
  z_stream stream{};
  stream.next_in = reinterpret_cast<const Bytef*>(bytes.data());
  stream.avail_in = static_cast<uInt>(bytes.size());
  stream.next_out = reinterpret_cast<Bytef*>(out.data());
  stream.avail_out = static_cast<uInt>(out.size());
  if (inflateInit2(&stream, gzip_window_bits) != Z_OK) return std::nullopt;
  const auto has_more = [&] { return stream.avail_in != 0 && *stream.next_in != 0; };
  int status = inflate(&stream, Z_FINISH);
  while (status == Z_STREAM_END && has_more() && inflateReset(&stream) == Z_OK)
    status = inflate(&stream, Z_FINISH);
  inflateEnd(&stream);
  out.resize(out.size() - stream.avail_out);
  return status == Z_STREAM_END || stream.avail_out == 0 ? std::optional{out} : std::nullopt;
}

/// Returns the value of a MIME header with its continuation lines, or an empty string.
std::string_view mime_header(std::string_view headers, std::string_view name) {
  for (std::size_t begin = 0, end = 0; begin < headers.size(); begin = end + 1) {
    end = headers.find('\n', begin);
    while (end < headers.size() - 1 && (headers[end + 1] == ' ' || headers[end + 1] == '\t'))
      end = headers.find('\n', end + 1);
    end = std::min(end, headers.size());
    if (const auto line = headers.substr(begin, end - begin);
        equal_ignoring_case(line.substr(0, name.size()), name))
      return without_leading_blanks(line.substr(name.size()));
  }
  return {};
}

// ---------------------------------------------------------------- checks

class user_data_checker {
 public:
  explicit user_data_checker(seed_reader reader) : reader_(reader) {}

  build::checked file(std::string_view bytes) const {
    if (bytes.size() > checked_user_data_max_bytes) return {};
    if (bytes.starts_with(utf8_mark) && depth_ != 0)
      return build::refuse("begins with a byte-order mark", "save it as UTF-8 without that mark");
    if (!is_gzip_data(bytes) || depth_ != 0) {
      const auto text = plain_text(bytes);
      if (text) return typed(*text);
      const auto row = format_of_user_data(bytes);
      return row && row->format == data_format::windows ? typed(bytes)
                                                        : tl::unexpected(text.error());
    }
    const auto content = gunzipped(bytes);
    return content ? inner().file(*content)
                   : build::refuse("is a damaged gzip file", "compress the file again");
  }

  tl::expected<guest_yaml, error> yaml(std::string_view text, guest_yaml::shape root) const {
    const bool is_windows = reader_ == seed_reader::cloudbase_init;
    auto out = load_guest_yaml(text, is_windows ? yaml_loader::full : yaml_loader::safe);
    if (!out)
      return build::refuse(
          "is not valid YAML, so the guest would ignore all of it: " + out.error().message,
          out.error().hint);
    if (out->root == root || out->root == guest_yaml::shape::empty) return out;
    return root == guest_yaml::shape::list
               ? build::refuse("is not a list of parts", "begin each part with `- type:`")
               : build::refuse("has no settings", "write each setting as a line KEY: VALUE");
  }

 private:
  [[nodiscard]] user_data_checker inner() const {
    auto out = *this;
    ++out.depth_;
    return out;
  }

  build::checked typed(std::string_view text) const {
    const bool is_windows = reader_ == seed_reader::cloudbase_init;
    const auto row = format_of_user_data(text);
    if (row && (row->reader == reader_ || row->reader == seed_reader::either ||
                reader_ == seed_reader::either))
      return content(row->format, text);
    if (row && row->format == data_format::mime && !is_windows)
      return build::refuse("has no MIME-Version header, so cloud-init would ignore it",
                           "add the line `MIME-Version: 1.0` to its headers");
    return is_windows
               ? build::refuse("does not start with a line that cloudbase-init recognizes",
                               "start the file with #ps1_sysnative, `rem cmd` or #cloud-config")
               : build::refuse("does not start with a line that cloud-init recognizes",
                               "start the file with #cloud-config, #! for a script, or a MIME "
                               "header");
  }

  build::checked content(data_format format, std::string_view text) const {
    if (depth_ > user_data_nesting_max) return {};
    switch (format) {
      case data_format::config:
        return yaml(text, guest_yaml::shape::mapping).map([](const guest_yaml&) {});
      case data_format::archive:
        return archive(text);
      case data_format::patch:
        if (const auto list = text.substr(std::min(text.find('['), text.size()));
            nlohmann::json::accept(list))
          return {};
        return build::refuse("is not a JSON patch", "write a JSON list of operations");
      case data_format::jinja:
        return jinja(without_leading_blanks(text));
      case data_format::mime:
        return mime(text);
      case data_format::windows:
      case data_format::other:
        break;
    }
    return {};
  }

  /// Only the guest knows the values, so the text is judged as far as it does not depend on them.
  build::checked jinja(std::string_view text) const {
    const auto body = without_leading_blanks(text.substr(std::min(text.find('\n'), text.size())));
    const bool has_tags = body.contains("{{") || body.contains("{%") || body.contains("{#");
    if (body.starts_with('{') || (has_tags && format_of_user_data(body))) return {};
    return inner().typed(body).map_error([](error e) {
      e.message = "has a template that " + e.message;
      return e;
    });
  }

  /// A part of another type is accepted, because a part handler may read it.
  build::checked part(std::size_t number, std::string_view type, std::string_view text) const {
    const auto row = format_of_user_data(text);
    const auto is = [&](std::string_view name) { return equal_ignoring_case(type, name); };
    const bool is_untyped = type.empty() || is("text/plain") || is("text/x-shellscript");
    const auto format = is("text/cloud-config")           ? data_format::config
                        : is("text/cloud-config-archive") ? data_format::archive
                        : is_untyped && row               ? row->format
                                                          : data_format::other;
    return inner().content(format, text).map_error([&](error e) {
      e.message = "has a part, number " + std::to_string(number) + ", that " + e.message;
      return e;
    });
  }

  build::checked archive(std::string_view text) const {
    const auto loaded = yaml(text, guest_yaml::shape::list);
    if (!loaded) return tl::unexpected(loaded.error());
    for (std::size_t number = 0; const auto& [type, body] : loaded->parts) {
      const bool is_default = type.empty() && !format_of_user_data(body);
      if (auto ok = part(++number, is_default ? "text/cloud-config" : type, body); !ok) return ok;
    }
    return {};
  }

  build::checked mime(std::string_view message, std::size_t number = 1) const {
    const auto end = message.starts_with('\n') ? 0 : message.find("\n\n");
    const auto headers = message.substr(0, end);
    const auto body = message.substr(std::min(headers.size() + (end == 0 ? 1 : 2), message.size()));
    const auto type = mime_header(headers, "Content-Type:");
    const auto name = type.substr(0, type.find_first_of("; \n"));
    if (has_ignoring_case(name, "multipart/")) return multipart(type, "\n" + std::string{body});
    const auto encoding = mime_header(headers, "Content-Transfer-Encoding:");
    if (has_ignoring_case(encoding, "quoted-printable")) return {};
    if (!has_ignoring_case(encoding, "base64")) return part(number, name, body);
    return part(number, name, from_base64_lines(body).value_or(""));
  }

  build::checked multipart(std::string_view type, std::string_view body) const {
    constexpr std::string_view parameter = "boundary=";
    if (depth_ > user_data_nesting_max || !type.contains(parameter)) return {};
    auto boundary = type.substr(type.find(parameter) + parameter.size());
    boundary = boundary.starts_with('"') ? boundary.substr(1, boundary.find('"', 1) - 1)
                                         : boundary.substr(0, boundary.find_first_of("; \n"));
    const auto line = "\n--" + std::string{boundary} + "\n";
    const auto last = body.find("\n--" + std::string{boundary} + "--");
    if (!body.contains(line.substr(0, line.size() - 1)))
      return build::refuse("has no part that begins with its MIME boundary",
                           "put a line of -- and the boundary before each part");
    body = body.substr(0, last);
    for (std::size_t number = 1, at = body.find(line); at != std::string_view::npos; ++number) {
      body.remove_prefix(at + line.size());
      at = body.find(line);
      if (auto ok = inner().mime(body.substr(0, at), number); !ok) return ok;
    }
    return {};
  }

  seed_reader reader_;
  int depth_ = 0;
};

}  // namespace

seed_reader seed_reader_of(bool is_windows, std::string_view image) {
  if (is_windows) return seed_reader::cloudbase_init;
  return model::find_known_image(image) != nullptr ? seed_reader::cloud_init : seed_reader::either;
}

std::string stored_user_data(std::string_view bytes) {
  auto out = user_data_in_base64(bytes).value_or(std::string{bytes});
  auto text = plain_text(out);
  const auto row = text ? format_of_user_data(*text) : std::nullopt;
  if (!row) return out;
  // cmd.exe can miss the labels of a script with Unix line endings.
  if (row->format != data_format::windows) return std::move(*text);
  return out.substr(out.starts_with(utf8_mark) ? utf8_mark.size() : 0);
}

bool is_inline_user_data(std::string_view text) {
  return text.starts_with('{') || format_of_user_data(text) || user_data_in_base64(text);
}

build::checked check_user_data(std::string_view data, seed_reader reader) {
  return user_data_checker{reader}.file(data);
}

build::checked check_network_config(std::string_view text, seed_reader reader) {
  if (const auto ok = user_data_checker{reader}.yaml(text, guest_yaml::shape::mapping); !ok)
    return tl::unexpected(ok.error());
  if (text.contains("version") || text.contains("disabled")) return {};
  return build::refuse("has no version, so cloud-init would ignore it",
                       "begin it with `version: 2`");
}

}  // namespace blixard::cli
