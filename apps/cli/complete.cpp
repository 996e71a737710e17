// Shell completion, driven by the program's own command tables. `blixard complete 'vm st'` prints
// one candidate per line, including the names of VMs and nodes if a node answers quickly. File
// names are left to the user's shell.
#include <algorithm>
#include <cstdio>
#include <string_view>

#include "apps/cli/commands.hpp"
#include "apps/cli/credentials.hpp"
#include "runtime/base/config/settings.hpp"
#include "runtime/cli/core/complete.hpp"
#include "runtime/cli/shell/driver.hpp"
#include "runtime/client/client.hpp"

namespace blixard::apps {
namespace {

constexpr std::uint32_t completion_timeout_ms = 500;

strings fetch_live_names(const cli::completion& wanted) {
  auto options = connect_options(std::nullopt, {});
  if (!options) return {};
  client::client client(std::move(*options));
  return shell::fetch_completions(client, wanted, completion_timeout_ms);
}

strings flags_of_node() {
  strings out{"--config", "--check", "--rejoin", "--help"};
  for (const auto& s : setting_table()) out.push_back("--" + std::string(s.name));
  return out;
}

/// `blixard ctl vm list` completes like `blixard vm list`.
std::string_view without_ctl(std::string_view line) {
  return line.starts_with("ctl ") ? line.substr(4) : line;
}

}  // namespace

int run_complete(const strings& args) {
  const std::string line = args.empty() ? "" : args[0];
  const auto word = line.substr(line.find_last_of(' ') + 1);
  auto found = cli::complete_line(without_ctl(line));
  if (line.find(' ') == std::string::npos)
    for (const char* program :
         {"init", "join", "node", "repl", "ctl", "bench", "wal", "recover", "restore", "guest",
          "certs", "version", "help", "login", "logout", "status"})
      found.candidates.emplace_back(program);
  else if (line.starts_with("node ") && word.starts_with("-"))
    found = {word, flags_of_node(), cli::completes::nothing};
  if (found.live != cli::completes::nothing && found.live != cli::completes::file)
    std::ranges::move(fetch_live_names(found), std::back_inserter(found.candidates));
  std::ranges::sort(found.candidates);
  auto& all = found.candidates;
  all.erase(std::unique(all.begin(), all.end()), all.end());
  for (const auto& one : found.candidates)
    if (one.starts_with(found.word)) std::printf("%s\n", one.c_str());
  return 0;
}

}  // namespace blixard::apps
