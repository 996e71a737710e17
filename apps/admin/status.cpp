// `blixard status` prints the status page of the node on this host
// (runtime/base/os/status_page.hpp). It sends the node nothing, so it also answers while the node
// hangs.
#include <chrono>
#include <cstdio>
#include <nlohmann/json.hpp>

#include "apps/cli/commands.hpp"
#include "runtime/base/config/flags.hpp"
#include "runtime/base/os/status_page.hpp"
#include "runtime/base/text/text_table.hpp"

namespace blixard::apps {
namespace {

constexpr const char* status_usage =
    "usage: blixard status [DATA_DIR] [--json]\n"
    "\n"
    "Prints whether the node in DATA_DIR [/var/lib/blixard] is running, is the leader, and has\n"
    "caught up with a leader. It reads a file, so it also works while the node hangs.\n"
    "The exit code is 0 if the node's process exists, and 5 if it does not.\n";

/// A page keeps its last values after the node has exited, and those are no longer true.
nlohmann::ordered_json status_of(const status_page_reader& page) {
  const bool is_running = page.is_writer_alive();
  nlohmann::ordered_json out{{"node", page.node().value()},
                             {"running", is_running},
                             {"is_leader", is_running && page.is_leader()},
                             {"initialized", is_running && page.initialized()}};
  if (!is_running) return out;
  out["pid"] = page.pid();
  const auto values = page.read();
  if (!values) return out;
  out["leader"] = values->raft.leader.value();
  out["term"] = values->raft.term.value();
  out["commit_index"] = values->raft.commit.value();
  out["applied_index"] = values->state.applied.value();
  if (const std::chrono::nanoseconds contact{values->raft.leader_contact_ns}; contact.count() != 0)
    out["ms_since_leader_contact"] =
        std::chrono::duration_cast<std::chrono::milliseconds>(
            std::chrono::steady_clock::now().time_since_epoch() - contact)
            .count();
  return out;
}

}  // namespace

int run_status(const strings& args) {
  bool as_json = false;
  bool help = false;
  flag_parser parser;
  parser.toggle("--json", as_json);
  parser.toggle("-h,--help", help);
  const auto rest = parser.parse(args);
  if (!rest) return report_error(ctl_exit::usage, rest.error(), "see blixard status --help");
  if (help) return std::fputs(status_usage, stdout) < 0 ? ctl_exit::failed : ctl_exit::ok;
  for (const auto& word : *rest)
    if (word.starts_with('-') || &word != &rest->front())
      return unknown_flag(word, parser.names(), "blixard status --help");
  const auto page =
      status_page_reader::open((rest->empty() ? service_data : rest->front()) + "/status");
  if (!page)
    return report_error(ctl_exit::failed, page.error().message,
                        "name the node's data directory, and use sudo if it is not yours");
  const auto status = status_of(*page);
  text_fields fields;
  for (const auto& [key, value] : status.items()) fields.add(key, value.dump());
  std::fputs((as_json ? status.dump() + "\n" : fields.str()).c_str(), stdout);
  return status["running"] ? ctl_exit::ok : ctl_exit::unreached;
}

}  // namespace blixard::apps
