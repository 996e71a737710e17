// Maps the command table to HTTP: one path per command, and one parameter per argument or flag.
//
//   POST /v1/vm/stop {"name":["a","b"],"force":true} ─► vm stop --force -- a b ─► cli::invocation
//
// Routes are derived from what the table declares (cli::contract). A file argument becomes the
// request or response body if the command declares it as one, and is otherwise not offered. The
// caller can never name a file on the node: a flag that takes a file receives the file's content
// under a placeholder name.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/api/value_formats.hpp"
#include "runtime/cli/core/commands.hpp"

namespace blixard::api {

/// The placeholder path of a file that is the request or response body.
inline constexpr std::string_view body_placeholder = "the body";

/// The route whose body has parts of several files (runtime/cli/commands/imports/import_body.hpp).
inline constexpr std::string_view import_path = "/v1/vm/import";

/// The maximum number of items in one list of a request.
inline constexpr std::size_t request_items_max = 10'000;

struct parameter {
  enum class target : std::uint8_t { argument, flag, fields, wait, dry_run, coalesce };
  enum class value : std::uint8_t { text, number, toggle, text_of_file, url };

  std::string name;
  target to = target::flag;
  value type = value::text;
  std::string_view flag;  // including the dashes
  std::string help;
  std::string_view choices;  // "a|b"; empty allows any value
  bool required = false;
  bool repeated = false;
  cli::flag_spec declared = {};     // for target::flag
  std::string_view undo_flag = {};  // for a switch: the flag that `false` stands for, if any
  value_format format = {};         // empty for a switch, a choice and the text of a file
};

struct route {
  enum class kind : std::uint8_t { call, events, console, upload, download };

  const cli::command_spec* spec = nullptr;
  std::string path;  // "/v1/vm/stop"
  kind type = kind::call;
  bool reads = false;                // GET; otherwise POST, or PUT for an upload
  bool is_single_log_entry = false;  // one log entry with an operation ID, unless for several VMs
  std::size_t file_at = 0;           // for uploads and downloads: index of the file argument
  std::vector<parameter> parameters;

  [[nodiscard]] bool has_file() const { return type == kind::upload || type == kind::download; }
  /// Returns the method in lower case, as OpenAPI spells it.
  [[nodiscard]] const char* method() const {
    return type == kind::upload ? "put" : reads ? "get" : "post";
  }
};

/// Returns all routes: first in the order of the command table, then those with a file, then
/// aliases. Shell-only commands such as `help` have no route.
[[nodiscard]] std::span<const route> routes();
/// Finds the route for a path; if there are several, prefers the one for `method`. Fails with
/// not_found, suggesting the closest path.
[[nodiscard]] tl::expected<const route*, error> find_route(std::string_view path,
                                                           std::string_view method = {});

/// A parsed API request: the command and the API's own parameters.
struct parsed_request {
  cli::invocation command;
  bool dry_run = false;
  bool coalesce = false;  // for the event stream
};

/// Parse a query string or a JSON body. Both fail with invalid_argument, or too_large for a long
/// list.
[[nodiscard]] tl::expected<parsed_request, error> parse_query_request(const route& r,
                                                                      std::string_view query);
[[nodiscard]] tl::expected<parsed_request, error> parse_body_request(const route& r,
                                                                     std::string_view body);
/// Returns the token in a login body. Fails with invalid_argument, without quoting the body.
[[nodiscard]] tl::expected<std::string, error> token_in_body(std::string_view body);

}  // namespace blixard::api
