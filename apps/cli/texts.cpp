// `blixard texts`: generates documentation from the tables of commands and settings. The build uses
// it for the man pages blixard(1) and blixard-node(8) and for the example configuration. It also
// prints the OpenAPI description and the manual's reference pages (reference.hpp).
#include <cstdio>
#include <string_view>

#include "apps/cli/commands.hpp"
#include "apps/cli/reference.hpp"
#include "apps/version.hpp"
#include "runtime/api/openapi.hpp"
#include "runtime/base/config/settings.hpp"
#include "runtime/cli/commands/stacks/sections.hpp"
#include "runtime/cli/core/commands.hpp"

namespace blixard::apps {
namespace {

/// Escapes text for a man page, so that roff interprets none of its characters.
std::string roff_escaped(std::string_view text) {
  std::string out;
  for (const char c : text) {
    if (c == '\\')
      out += "\\e";
    else if (c == '-')
      out += "\\-";
    else if ((c == '.' || c == '\'') && (out.empty() || out.back() == '\n'))
      out += std::string("\\&") + c;
    else
      out += c;
  }
  return out;
}

std::string title(std::string_view name, std::string_view section) {
  return ".TH " + std::string(name) + " " + std::string(section) + " \"\" \"blixard " +
         std::string(version) + "\"\n.nh\n.ad l\n";
}

std::string item(std::string_view term, std::string_view text) {
  return ".TP\n.B " + roff_escaped(term) + "\n" + roff_escaped(text) + "\n";
}

std::string command_entry(const cli::command_spec& c) {
  std::string out = ".SS " + roff_escaped(c.name()) + "\n" + roff_escaped(cli::usage_of(c)) +
                    "\n.PP\n" + roff_escaped(c.summary) + ".\n";
  for (const auto& f : c.flags)
    out += item(std::string(f.name) + (f.value.empty() ? "" : " ") + std::string(f.value),
                cli::help_of(f));
  return out + ".PP\nExample: " + roff_escaped(c.example) + "\n";
}

std::string commands_page() {
  std::string out =
      title("BLIXARD", "1") +
      ".SH NAME\nblixard \\- run virtual machines on a cluster of hosts\n"
      ".SH SYNOPSIS\n.B blixard\nRESOURCE VERB [ARG...] [\\-\\-connect HOST:PORT]\n.br\n"
      ".B blixard\ninit | join | node | repl | ctl | login | logout | recover | restore | guest | "
      "certs ...\n"
      ".SH DESCRIPTION\nSends commands to the nodes of a cluster, by default to the node on this "
      "host (127.0.0.1:7001, or BLIXARD_CONNECT).\n.B blixard repl\nopens a "
      "shell for the same commands.\n.B blixard COMMAND \\-\\-help\nexplains a command.\n.SH "
      "COMMANDS\n";
  for (const auto& c : cli::command_table()) out += command_entry(c);
  return out + ".SH AUTHENTICATION\nThe client uses the first of these that is available.\n" +
         item("--tls-ca, --tls-cert, --tls-key", "a client certificate from your own CA") +
         item("BLIXARD_TOKEN", "an access token from token create") +
         item("~/.config/blixard/login", "the access token saved by blixard login") +
         item("/etc/blixard/node.toml",
              "for root: the certificate of the node that this file configures") +
         ".SH EXIT STATUS\n0 success, 1 failure, 2 invalid usage, 3 not found, 4 "
         "not permitted, 5 no leader or no reachable node, 6 conflict, 7 outcome unknown, 8 no "
         "node can run the VM. A command for several VMs, or with several steps, can fail "
         "partway.\n.SH SEE ALSO\n.BR blixard\\-node (8),\nand the manual in "
         "/usr/share/doc/blixard/manual.\n";
}

std::string node_page() {
  std::string out =
      title("BLIXARD-NODE", "8") +
      ".SH NAME\n"
      "blixard\\-node \\- one node of a Blixard cluster\n"
      ".SH SYNOPSIS\n"
      ".B blixard node\n"
      "[\\-\\-config FILE] [FLAG...]\n"
      ".SH DESCRIPTION\n"
      "Each host runs one node. The service\n"
      ".B blixard\n"
      "starts it with /etc/blixard/node.toml and keeps its data in /var/lib/blixard.\n"
      ".B systemctl reload blixard\n"
      "applies a changed file; if the file is invalid, the node keeps its current settings. "
      "VMs keep running while the node is restarted.\n"
      ".SH SETTINGS\n"
      "You can give each setting as a flag, an environment variable (BLIXARD_DATA_DIR) or a key in "
      "the file (data_dir). Flags override variables, and variables override the file.\n";
  for (const auto& s : setting_table())
    out += item("--" + std::string(s.name) + (s.value.empty() ? "" : " ") + std::string(s.value),
                std::string(s.help));
  return out + ".SH FILES\n" +
         item("/etc/blixard/node.toml",
              "the settings of this host's node; without it the "
              "service does not start") +
         item("/var/lib/blixard", "the node's Raft log and the disks of its VMs") +
         ".SH SEE ALSO\n.BR blixard (1)\n";
}

/// Returns an example configuration that works unchanged for the first node of a new cluster.
std::string example() {
  std::string out =
      "# The settings of this host's node: /etc/blixard/node.toml.\n"
      "# The first node of a cluster needs these two lines. Every other node needs a unique\n"
      "# id, and join = [\"HOST:PORT\"] instead of bootstrap. The data is in /var/lib/blixard.\n"
      "id = 1\n"
      "bootstrap = true\n";
  for (const auto& s : setting_table()) {
    const auto key = key_of(s);
    if (key == "id" || key == "bootstrap" || key == "data_dir" || key == "repl") continue;
    const bool bare = s.kind == setting_kind::toggle || s.value == "N";
    const bool many = s.kind == setting_kind::list || s.kind == setting_kind::table;
    const std::string value = s.kind == setting_kind::toggle ? "true" : std::string(s.value);
    const auto shown = bare ? value : "\"" + value + "\"";
    out += "\n# " + std::string(s.help) + "\n#" + key + " = " + (many ? "[" + shown + "]" : shown) +
           "\n";
  }
  return out;
}

}  // namespace

int run_texts(const strings& args) {
  const std::string name = args.empty() ? "" : args[0];
  std::string text;
  if (name == "blixard.1") text = commands_page();
  if (name == "blixard-node.8") text = node_page();
  if (name == "node.toml") text = example();
  if (name == "commands") text = commands_reference();
  if (name == "settings") text = settings_reference();
  if (name == "metrics") text = metrics_reference();
  if (name == "vm-settings") text = vm_settings_reference();
  if (name == "vm-states") text = vm_states_reference();
  if (name == "problem-kinds") text = problem_kinds_reference();
  if (name == "schema") text = cli::stack_schema().dump(1) + "\n";
  if (name == "openapi") text = api::openapi_text(version) + "\n";
  if (text.empty())
    return report_error(ctl_exit::usage,
                        "usage: blixard texts "
                        "blixard.1|blixard-node.8|node.toml|commands|settings|metrics|vm-settings|"
                        "vm-states|problem-kinds|schema|openapi");
  std::fputs(text.c_str(), stdout);
  return 0;
}

}  // namespace blixard::apps
