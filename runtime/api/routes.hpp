// The command table as the API has it: a path for each row, a member for each argument and flag.
//
//   POST /v1/vm/stop {"name":["a","b"],"force":true} ─► vm stop --force -- a b ─► cli::invocation
//
// All of it follows from the rows, and what a row does not say is taken the safe way: a verb that
// is not known to read needs POST, and an argument that is a file is the body of the request or of
// the answer, where routes.cpp says which. Otherwise it is not offered. The caller never names a
// file of this side: a flag that takes one gets the text under a made-up name. Pure.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/errc.hpp"
#include "runtime/cli/core/commands.hpp"

namespace blixard::api {

/// In the place of the path of a file that is the body of a request, or of its answer.
inline constexpr std::string_view the_body = "the body";

struct member {
  enum class goes : std::uint8_t { argument, flag, fields, wait, dry_run };
  enum class value : std::uint8_t { text, number, toggle, text_of_file, url };

  std::string name;
  goes to = goes::flag;
  value is = value::text;
  std::string_view flag;  // with its dashes
  std::string help;
  std::string_view choices;  // "a|b"; empty: anything
  bool required = false;
  bool repeated = false;
};

struct route {
  enum class kind : std::uint8_t { call, events, console, upload, download };

  const cli::command_spec* spec = nullptr;
  std::string path;  // "/v1/vm/stop"
  kind is = kind::call;
  bool reads = false;         // GET; else POST, or PUT for an upload
  bool is_one_entry = false;  // of the log, which has an operation id: unless it is for several VMs
  std::size_t file_at = 0;    // of an upload or a download: the argument that is the_body
  std::vector<member> members;

  [[nodiscard]] bool has_file() const { return is == kind::upload || is == kind::download; }
  /// As OpenAPI has it: "get".
  [[nodiscard]] const char* method() const {
    return is == kind::upload ? "put" : reads ? "get" : "post";
  }
};

/// In the order of the command table, then those with a file. Words of the shell, such as `help`,
/// have none.
[[nodiscard]] std::span<const route> routes();
/// Of several of one path the one for that method. Errors: not_found, with the nearest path.
[[nodiscard]] tl::expected<const route*, error> find_route(std::string_view path,
                                                           std::string_view method = {});

/// What a request asks for.
struct order {
  cli::invocation command;
  std::vector<std::string> fields;  // empty: all
  std::string wait;                 // empty: for nothing
  bool dry_run = false;
};

/// Errors: invalid_argument.
[[nodiscard]] tl::expected<order, error> order_in_query(const route& r, std::string_view query);
[[nodiscard]] tl::expected<order, error> order_in_body(const route& r, std::string_view body);
/// The word in the body of a login. Errors: invalid_argument; none repeats the body.
[[nodiscard]] tl::expected<std::string, error> token_in_body(std::string_view body);

}  // namespace blixard::api
