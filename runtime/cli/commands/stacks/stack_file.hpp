// Reads stack files into the objects that they declare (apps/manual/how-to/stacks.md). Only
// read_local_stack() does I/O.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <tl/expected.hpp>
#include <vector>

#include "messages/schema/meta.pb.h"
#include "runtime/cli/commands/stacks/sections.hpp"

namespace blixard::cli {

/// The flag of `diff` and `apply` for a stack that refers to no local file or variable.
inline constexpr std::string_view document_flag = "--document";

inline constexpr std::size_t stack_objects_max = 20'000;
/// The size of all objects' settings, after profiles and braces have been expanded.
inline constexpr std::size_t stack_bytes_max = std::size_t{16} << 20U;

/// What a file says about one object, or about all whose names one pair of braces gives.
struct declaration {
  settings values;
  std::string place;                                       // "shop.yaml:12"
  std::map<std::string, std::string, std::less<>> places;  // by key

  /// Returns a flag's error as one about the key with that name, and its line.
  [[nodiscard]] error locate(const object_id& id, error e) const;
};

struct declared_object {
  object_id id;
  std::shared_ptr<const declaration> is;
};

struct stack_definition {
  std::string stack;  // pb::ObjectMeta.stack; empty if the files name none
  std::string tenant;
  std::vector<declared_object> objects;  // in the order of the files
  bool names_tenant = false;
  std::vector<std::string> notes = {};
  /// The plain name that an earlier release gave to a tenant's stack. Its objects keep it.
  std::string former_name = {};

  [[nodiscard]] bool owns(const pb::ObjectMeta& object) const {
    return !object.stack().empty() && (object.stack() == stack || object.stack() == former_name);
  }
};

struct stack_source {
  std::string name;
  std::string bytes;
};

/// What only a client has. Without it, references to files and variables are errors.
struct local_context {
  /// Reads the file that `path` names in the stack file `source`.
  std::function<tl::expected<std::string, error>(const std::string& source,
                                                 const std::string& path)>
      read;
  std::function<std::optional<std::string>(const std::string& name)> variable;
};

/// An error message begins with the file and the line. `local` may be null. `implied_tenant`
/// applies if the files have no `tenant` line.
[[nodiscard]] tl::expected<stack_definition, error> parse_stack(
    std::span<const stack_source> sources, const local_context* local,
    std::string_view implied_tenant = {});

struct stack_input {
  std::vector<stack_source> sources;
  std::optional<local_context> local = {};
  std::vector<std::string> notes = {};  // about what was skipped
};
/// Reads files, and the YAML and JSON files in directories (local_files.cpp).
[[nodiscard]] tl::expected<stack_input, error> read_local_stack(std::span<const std::string> paths);

}  // namespace blixard::cli
