// What a package has to read: the manual pages blixard(1) and blixard-node(8), and a configuration
// to begin with. All of it is made from the tables of commands and settings, at build time. So is
// the page on settings, which is kept in the tree.
#include <cstdio>
#include <string_view>

#include "apps/cli/commands.hpp"
#include "apps/cli/reference.hpp"
#include "apps/version.hpp"
#include "runtime/api/openapi.hpp"
#include "runtime/base/config/settings.hpp"
#include "runtime/cli/core/commands.hpp"

namespace blixard::apps {
namespace {

/// Text for a manual page: no character of it is a request to the formatter.
std::string plain(std::string_view text) {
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
  return ".TP\n.B " + plain(term) + "\n" + plain(text) + "\n";
}

std::string command_entry(const cli::command_spec& c) {
  std::string out = ".SS " + plain(c.name()) + "\n" + plain(cli::usage_of(c)) + "\n.PP\n" +
                    plain(c.summary) + ".\n";
  for (const auto& f : c.flags)
    out += item(std::string(f.name) + (f.value.empty() ? "" : " ") + std::string(f.value),
                cli::help_of(f));
  return out + ".PP\nExample: " + plain(c.example) + "\n";
}

std::string commands_page() {
  std::string out =
      title("BLIXARD", "1") +
      ".SH NAME\nblixard \\- virtual machines on a group of hosts\n"
      ".SH SYNOPSIS\n.B blixard\nNOUN VERB [ARG...] [\\-\\-connect HOST:PORT]\n.br\n"
      ".B blixard\ninit | join | node | repl | ctl | login | logout | recover | restore | guest | "
      "certs ...\n"
      ".SH DESCRIPTION\nSends commands to the nodes of a cluster, by default to the one on "
      "this host (127.0.0.1:7001, or BLIXARD_CONNECT).\n.B blixard repl\nopens a "
      "shell for the same commands.\n.B blixard COMMAND \\-\\-help\nexplains "
      "one.\n.SH COMMANDS\n";
  for (const auto& c : cli::command_table()) out += command_entry(c);
  return out + ".SH WHO YOU ARE\nThe first of these that is there counts.\n" +
         item("--tls-ca, --tls-cert, --tls-key", "a certificate of your own authority") +
         item("BLIXARD_TOKEN", "a word that token create has printed") +
         item("~/.config/blixard/login", "such a word, as blixard login keeps it") +
         item("/etc/blixard/node.toml", "names the files of this host's node, for root") +
         ".SH EXIT STATUS\n0 done, 1 failed and nothing changed, 2 wrong usage, 3 not found, 4 not "
         "allowed, 5 no leader or no node reached, 6 conflict, 7 unknown whether it happened, 8 no "
         "node can take the VM.\n.SH SEE ALSO\n.BR blixard\\-node (8)\n";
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
      "applies a changed file; if the file is wrong, the node keeps its current settings. VMs keep "
      "running while the node is restarted.\n"
      ".SH SETTINGS\n"
      "Each setting is a flag, a variable (BLIXARD_DATA_DIR) and a key of the file (data_dir). "
      "Flags win over variables, and variables win over the file.\n";
  for (const auto& s : setting_table())
    out += item("--" + std::string(s.name) + (s.value.empty() ? "" : " ") + std::string(s.value),
                help_of(s));
  return out + ".SH FILES\n" +
         item("/etc/blixard/node.toml",
              "the settings of this host's node; without it the "
              "service does not start") +
         item("/var/lib/blixard", "its log, and the disks of VMs") +
         ".SH SEE ALSO\n.BR blixard (1)\n";
}

/// A file that works as it is: the first node of a new cluster.
std::string example() {
  std::string out =
      "# The settings of this host's node: /etc/blixard/node.toml.\n"
      "# The first node of a cluster needs these two lines. Every other node has an id of its own, "
      "and\n"
      "# join = [\"HOST:PORT\"] instead of bootstrap. The data is in /var/lib/blixard.\n"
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
  if (name == "openapi") text = api::openapi_text(version) + "\n";
  if (text.empty())
    return report_error(ctl_exit::usage,
                        "usage: blixard texts "
                        "blixard.1|blixard-node.8|node.toml|commands|settings|metrics|openapi");
  std::fputs(text.c_str(), stdout);
  return 0;
}

}  // namespace blixard::apps
