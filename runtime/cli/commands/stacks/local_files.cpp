// Gives parse_stack() the client's files and environment variables.
#include <algorithm>
#include <cstdlib>
#include <filesystem>

#include "messages/http.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/input_file.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/cli/commands/stacks/stack_file.hpp"
#include "runtime/cli/commands/stacks/yaml.hpp"
#include "runtime/cli/commands/vm/first_boot.hpp"
#include "runtime/cli/core/build_helpers.hpp"

namespace blixard::cli {
namespace {

constexpr std::size_t stack_files_max = 1000;

tl::expected<std::string, error> read_local_file(const std::string& path) {
  return read_named_file(path, yaml_bytes_max).map_error([&](const error& e) {
    return make_error(errc::invalid_argument, path + ": " + e.message);
  });
}

bool is_stack_file_name(const std::filesystem::path& path) {
  const auto type = path.extension().string();
  return !path.filename().string().starts_with('.') &&
         (equal_ignoring_case(type, ".yaml") || equal_ignoring_case(type, ".yml") ||
          equal_ignoring_case(type, ".json"));
}

bool has_stack_files(const std::filesystem::path& directory) {
  std::error_code failed;
  for (std::filesystem::directory_iterator at{directory, failed}, end; !failed && at != end;
       at.increment(failed))
    if (is_stack_file_name(at->path())) return true;
  return false;
}

/// Subdirectories are left for the files that the stack refers to.
std::vector<std::string> stack_files_in(const std::string& directory, name_list& skipped) {
  std::vector<std::string> out;
  std::error_code failed;
  for (std::filesystem::directory_iterator at{directory, failed}, end;
       !failed && at != end && out.size() <= stack_files_max; at.increment(failed)) {
    if (is_stack_file_name(at->path()))
      out.push_back(at->path());
    else if (!at->path().filename().string().starts_with('.') && has_stack_files(at->path()))
      skipped.add(at->path());
  }
  // A part of the files would look like a stack from which the rest was removed.
  if (failed) out.clear();
  std::ranges::sort(out);
  return out;
}

}  // namespace

tl::expected<stack_input, error> read_local_stack(std::span<const std::string> paths) {
  std::vector<stack_source> sources;
  name_list skipped;
  std::size_t total_bytes = 0;
  for (const auto& given : paths) {
    const auto path = given == "-" ? "/dev/stdin" : expand_home(given, home_directory());
    std::error_code unknown;
    const bool is_directory = std::filesystem::is_directory(path, unknown);
    const auto files = is_directory ? stack_files_in(path, skipped) : std::vector{path};
    if (files.empty()) return build::refuse(path + " has no readable .yaml, .yml or .json file");
    for (const auto& file : files) {
      auto bytes = read_local_file(file);
      if (!bytes) return tl::unexpected(bytes.error());
      total_bytes += bytes->size();
      if (sources.size() == stack_files_max || total_bytes > yaml_bytes_max)
        return build::refuse("a stack can have at most 1000 files with 16M in total",
                             "split it into several stacks", errc::too_large);
      if (!is_directory || !plain_text(*bytes).value_or("").starts_with("#cloud-config"))
        sources.push_back({file, std::move(*bytes)});
    }
  }
  const local_context local{.read =
                                [](const std::string& source, const std::string& path) {
                                  const auto from = source == "/dev/stdin" ? "" : source;
                                  return read_local_file(std::filesystem::path{from}.parent_path() /
                                                         expand_home(path, home_directory()));
                                },
                            .variable = [](const std::string& name) -> std::optional<std::string> {
                              const char* value = std::getenv(name.c_str());
                              return value == nullptr ? std::nullopt
                                                      : std::optional<std::string>{value};
                            }};
  stack_input out{std::move(sources), local};
  if (!skipped.empty())
    out.notes.push_back("subdirectories are read only if you name them: " + skipped.text());
  return out;
}

}  // namespace blixard::cli
