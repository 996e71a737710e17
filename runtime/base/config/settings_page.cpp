#include "runtime/base/config/settings_page.hpp"

#include <string_view>
#include <utility>

#include "runtime/base/config/settings.hpp"

namespace blixard {
namespace {

constexpr std::string_view introduction = R"(# Settings of a node

A setting can stand in three places. Flags win over environment variables, and variables win over the file:

| place | example |
|---|---|
| a flag of `blixard node` | `--data-dir /var/lib/blixard` |
| an environment variable | `BLIXARD_DATA_DIR=/var/lib/blixard` |
| a key in the TOML file of `--config FILE` | `data_dir = "/var/lib/blixard"` |

- The installed service reads `/etc/blixard/node.toml`. `systemctl reload blixard` applies a changed file.
- `blixard node --check --config FILE` says whether the settings are right, and starts nothing.
- Settings that end in `...` take several values: repeat the flag, separate the values by commas in a variable, and
  write an array in the file (`join = ["10.0.0.1:7001", "10.0.0.2:7001"]`).
- Settings without a value are switches: `--witness`, `BLIXARD_WITNESS=true`, `witness = true`.
- Sizes are written as `256M` or `2G`, durations as `30s` or `10m`. Paths may begin with `~`.
- The times of Raft depend on each other: `tick-ms` is at most `heartbeat-ms`, `election-min-ms` is at least twice
  `heartbeat-ms`, and `election-max-ms` is longer than `election-min-ms`. Use the same times on all nodes.
)";

std::string flag_of(const setting& s) {
  const bool many = s.kind == setting_kind::list || s.kind == setting_kind::table;
  return "`--" + std::string(s.name) + (s.value.empty() ? "" : " ") + std::string(s.value) +
         (many ? "...`" : "`");
}

/// In a cell of a table a bar would end it, and "<id>" would be a tag.
std::string in_cell(std::string_view text) {
  std::string out;
  for (const char c : text) out += c == '|' || c == '<' ? std::string{'\\', c} : std::string{c};
  return out;
}

/// Help says "what it is [default]" or "what it is (required)".
struct meaning {
  std::string_view text;
  std::string_view otherwise;
};
meaning meaning_of(std::string_view help) {
  for (const auto& [open, close] : {std::pair{" [", ']'}, std::pair{" (required", ')'}})
    if (const auto at = help.rfind(open); at != std::string_view::npos && help.ends_with(close))
      return {help.substr(0, at), help.substr(at + 2, help.size() - at - 3)};
  return {help, ""};
}

}  // namespace

std::string settings_page() {
  std::string out{introduction};
  std::string names =
      "\n## Names in the file and in the environment\n\n| flag | key | variable |\n|---|---|---|\n";
  for (const auto& s : setting_table()) {
    if (const auto heading = heading_before(s); !heading.empty())
      out += "\n## " + std::string(heading) + "\n\n| flag | default | meaning |\n|---|---|---|\n";
    const auto [text, otherwise] = meaning_of(s.help);
    out += "| " + in_cell(flag_of(s)) + " | " + in_cell(otherwise) +
           (otherwise.empty() ? "| " : " | ") + in_cell(text) + " |\n";
    names +=
        "| `--" + std::string(s.name) + "` | `" + key_of(s) + "` | `" + variable_of(s) + "` |\n";
  }
  return out + names;
}

}  // namespace blixard
