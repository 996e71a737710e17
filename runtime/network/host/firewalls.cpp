#include "runtime/network/host/firewalls.hpp"

#include <algorithm>
#include <fstream>
#include <map>
#include <set>
#include <sstream>

#include "runtime/base/os/system.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

constexpr std::string_view legacy_table = "iptables-legacy filter";

/// What a chain does with a packet that matches no conditional rule.
enum class chain_verdict { continues, is_accepted, is_dropped };

struct chain {
  bool is_input = false;
  bool is_forward = false;
  bool drops = false;  // the chain's policy is `drop`
  std::vector<std::string> rules;
};
using chains = std::map<std::string, chain>;

/// Splits a rule into words. A quoted string counts as one word.
std::vector<std::string> split_words(std::string_view line) {
  std::vector<std::string> out;
  for (;;) {
    line.remove_prefix(std::min(line.find_first_not_of(" \t"), line.size()));
    if (line.empty()) return out;
    const auto after_quotes = line.front() == '"' ? line.find('"', 1) : 0;
    const auto end = std::min(line.find(' ', after_quotes), line.size());
    out.emplace_back(line.substr(0, end));
    line.remove_prefix(end);
  }
}

/// Returns the words of a rule without its leading `counter` and `log` statements.
std::vector<std::string> without_logging(std::string_view rule) {
  static const std::set<std::string> details{"packets", "bytes", "prefix", "level",
                                             "group",   "flags", "snaplen"};
  auto words = split_words(rule);
  auto at = words.begin();
  while (at != words.end() && (*at == "counter" || *at == "log")) {
    ++at;
    while (at != words.end() && details.contains(*at)) at += std::min<long>(2, words.end() - at);
  }
  words.erase(words.begin(), at);
  return words;
}

/// Evaluates chain `name`, following jumps. `seen` holds the chains that were already visited.
chain_verdict evaluate_chain(const chains& all, const std::string& name,
                             std::set<std::string>& seen) {
  const auto it = all.find(name);
  if (it == all.end() || !seen.insert(name).second) return chain_verdict::continues;
  bool may_have_returned = false;
  for (const auto& rule : it->second.rules) {
    const auto words = without_logging(rule);
    const auto what = words.empty() ? std::string{} : words[0];
    if (what == "drop" || what == "reject")
      return may_have_returned ? chain_verdict::continues : chain_verdict::is_dropped;
    if (what == "accept") return chain_verdict::is_accepted;
    if (what == "return") return chain_verdict::continues;
    if (words.size() > 1 && (what == "jump" || what == "goto")) {
      const auto verdict = evaluate_chain(all, words[1], seen);
      if (verdict != chain_verdict::continues) return verdict;
      if (what == "goto") break;
    }
    // Any other rule is conditional and matches only some packets.
    may_have_returned = may_have_returned || (!words.empty() && words.back() == "return");
  }
  return it->second.drops ? chain_verdict::is_dropped : chain_verdict::continues;
}

/// Parses the chains of one table. In nft's output, rules are indented by two tabs.
chains parse_chains(const std::string& table) {
  chains out;
  chain* current = nullptr;
  std::istringstream lines{table};
  for (std::string line; std::getline(lines, line);) {
    const auto words = split_words(line);
    if (!line.starts_with("\t\t"))
      current = words.size() > 1 && words[0] == "chain" ? &out[words[1]] : nullptr;
    else if (current != nullptr && line.find(" hook ") == std::string::npos)
      current->rules.push_back(line);
    else if (current != nullptr)
      *current = {.is_input = line.find("hook input") != std::string::npos,
                  .is_forward = line.find("hook forward") != std::string::npos,
                  .drops = line.find("policy drop") != std::string::npos,
                  .rules = {}};
  }
  return out;
}

/// The commands with which an administrator allows VM traffic in a particular firewall.
struct fix_commands {
  std::string name;     // firewall name; empty for plain nftables rules
  std::string in;       // allows input from VMs and other hosts
  std::string through;  // allows forwarded traffic
};

/// Returns the program that manages the table, if it is one of iptables. That program would save
/// rules that nft has added in a wider form.
std::string iptables_of(const blocking_table& w) {
  if (w.input != "INPUT" && w.forward != "FORWARD") return {};
  return w.table == "ip filter"    ? "iptables"
         : w.table == "ip6 filter" ? "ip6tables"
         : w.table == legacy_table ? "iptables-legacy"
                                   : "";
}

/// The commands of ufw and firewalld are permanent by themselves.
std::string how_to_persist(const blocking_table& w) {
  if (w.table == "inet firewalld" || w.text.find("chain ufw") != std::string::npos) return {};
  return iptables_of(w).empty() ? "; to keep it after a reboot, add the rules to the table's file, "
                                  "usually /etc/nftables.conf"
                                : "; `netfilter-persistent save` (package iptables-persistent) "
                                  "keeps it after a reboot";
}

fix_commands fix_commands_for(const blocking_table& w, const host& here) {
  const auto port = std::to_string(main_port(here));
  if (w.table == "inet firewalld") {
    const std::string all = "`firewall-cmd --permanent --zone=trusted --add-interface=bx+`, ";
    return {
        "firewalld",
        all + "`firewall-cmd --permanent --add-port=" + port + "/udp` and `firewall-cmd --reload`",
        all + "and `firewall-cmd --reload`"};
  }
  if (w.text.find("chain ufw") != std::string::npos)
    return {"ufw", "`ufw allow in on bxt+` and `ufw allow " + port + "/udp`",
            "`ufw route allow in on bx+` and `ufw route allow out on bx+`"};
  if (const auto tool = iptables_of(w); !tool.empty()) {
    const auto rule = [&](const std::string& words) {
      return "`" + tool + " -I " + words + " -j ACCEPT`";
    };
    return {{},
            w.table.starts_with("ip6 ")
                ? rule("INPUT -i bxt+ -p ipv6-icmp") + " and " + rule("INPUT -i bxt+ -p udp")
                : rule("INPUT -i bxt+ -p udp -m multiport --dports 53,67") + ", " +
                      rule("INPUT -i bxt+ -p tcp --dport 53") + " and " +
                      rule("INPUT -p udp --dport " + port),
            rule("FORWARD -i bx+") + " and " + rule("FORWARD -o bx+")};
  }
  const auto insert = [&](const std::string& to) {
    return "`nft insert rule " + w.table + " " + to;
  };
  const auto in = insert(w.input);
  const auto forward = insert(w.forward);
  return {{},
          w.table.starts_with("ip6 ")
              ? in + " iifname \"bxt*\" meta l4proto { ipv6-icmp, udp } accept`"
              : in +
                    " iifname \"bxt*\" meta l4proto { tcp, udp } th dport { 53, 67 } accept` and " +
                    in + " udp dport " + port + " accept`",
          forward + " iifname \"bx*\" accept` and " + forward + " oifname \"bx*\" accept`"};
}

/// Returns the command that allows traffic within a bridge, which netfilter sees as forwarded from
/// the bridge to itself. firewalld already allows this traffic.
std::string fix_commands_for(const blocking_table& w, const std::string& bridge) {
  if (w.text.find("chain ufw") != std::string::npos)
    return "`ufw route allow in on " + bridge + " out on " + bridge + "`";
  if (const auto tool = iptables_of(w); !tool.empty())
    return "`" + tool + " -I FORWARD -i " + bridge + " -o " + bridge + " -j ACCEPT`";
  return "`nft insert rule " + w.table + " " + w.forward + " iifname \"" + bridge +
         "\" oifname \"" + bridge + "\" accept`";
}

/// Returns the bridges whose bridged traffic passes through the tables of `family` (br_netfilter).
std::set<std::string> filtered_bridges(const std::string& family, const host& here) {
  const auto is_on = [](const std::string& setting) {
    std::string value;
    std::ifstream{"/proc/sys/net/bridge/" + setting} >> value;
    return value == "1";
  };
  std::set<std::string> out;
  if ((family != "ip6" && is_on("bridge-nf-call-iptables")) ||
      (family != "ip" && is_on("bridge-nf-call-ip6tables")))
    for (const auto& [name, mtu] : here.bridges) out.insert(name);
  return out;
}

}  // namespace

std::optional<blocking_table> parse_blocking_table(const std::string& table) {
  // nft may first print a warning that another program manages the table.
  const auto begin = table.starts_with("table ") ? 0 : table.find("\ntable ") + 1;
  const auto head = split_words(table.substr(begin, table.find('\n', begin) - begin));
  if (head.size() < 3 || head[0] != "table") return std::nullopt;
  blocking_table out{.table = head[1] + " " + head[2], .input = {}, .forward = {}, .text = table};
  const auto all = parse_chains(table);
  for (const auto& [name, c] : all) {
    std::set<std::string> seen;
    if (!(c.is_input || c.is_forward) ||
        evaluate_chain(all, name, seen) != chain_verdict::is_dropped)
      continue;
    (c.is_input ? out.input : out.forward) = name;
  }
  return out.input.empty() && out.forward.empty() ? std::nullopt : std::optional(out);
}

std::optional<blocking_table> parse_legacy_table(const std::string& saved) {
  blocking_table out{.table = std::string{legacy_table}, .input = {}, .forward = {}, .text = {}};
  std::istringstream lines{saved};
  for (std::string line; std::getline(lines, line);) {
    const auto drops = [&](const std::string& chain) {
      return line.starts_with(":" + chain + " DROP") || line == "-A " + chain + " -j DROP" ||
             line.starts_with("-A " + chain + " -j REJECT");
    };
    if (drops("INPUT")) out.input = "INPUT";
    if (drops("FORWARD")) out.forward = "FORWARD";
    if (line.starts_with(":")) out.text += "chain " + line.substr(1) + "\n";
    const auto words = split_words(line);
    for (std::size_t i = 1; i < words.size(); ++i)  // exceptions are searched in nft's words
      if (words[i - 1] == "-i" || words[i - 1] == "-o")
        out.text += " " + words[i - 1].substr(1) + "ifname \"" + words[i] + "\"";
      else if (words[i - 1] == "--dport")
        out.text += " dport " + words[i];
  }
  return out.input.empty() && out.forward.empty() ? std::nullopt : std::optional(out);
}

std::vector<std::string> describe_blocking(const blocking_table& w, const host& here,
                                           const std::set<std::string>& bridges) {
  std::vector<std::string> out;
  const auto fix_commands = fix_commands_for(w, here);
  const auto has = [&](const std::string& what) { return w.text.find(what) != std::string::npos; };
  const auto subject = [&](const std::string& chain) {
    return (fix_commands.name.empty()
                ? "the chain '" + w.table + " " + chain + "' of another program"
                : "the firewall of this host (" + fix_commands.name + ")") +
           " drops ";
  };
  // Look for exceptions that were already added, in this chain or in a chain that it calls.
  const bool lets_guests_in = has("iifname \"bx") || has("dport 67");
  const bool lets_hosts_in =
      w.table.starts_with("ip6 ") || has(" " + std::to_string(main_port(here)));
  if (!w.input.empty() && !(lets_guests_in && lets_hosts_in))
    out.push_back(subject(w.input) +
                  "incoming packets, so VMs get no address, no DNS answers and no traffic from "
                  "other hosts: " +
                  fix_commands.in + " allow this traffic" + how_to_persist(w));
  if (!w.forward.empty() && !has("oifname \"bx") && !(w.table == "inet firewalld" && has("\"bx")))
    out.push_back(subject(w.forward) + "forwarded packets, so VMs have no connectivity: " +
                  fix_commands.through + " allow this traffic" + how_to_persist(w));
  if (w.forward.empty() || w.table == "inet firewalld") return out;
  for (const auto& bridge : bridges)
    if (!has("iifname \"" + bridge + "\" oifname \"" + bridge + "\""))
      out.push_back(subject(w.forward) + "packets within the bridge '" + bridge +
                    "' as well, so its VMs have no connectivity: " + fix_commands_for(w, bridge) +
                    " allows this traffic" + how_to_persist(w));
  return out;
}

std::vector<std::string> firewall_conflicts(const host& here) {
  std::vector<std::string> out;
  const auto nft = find_tool("nft");
  std::istringstream tables{run_tool({nft, "list", "tables"}).output};
  for (std::string line; std::getline(tables, line);) {
    const auto words = split_words(line);
    if (words.size() < 3 || words[2] == "blixard") continue;
    if (words[1] != "ip" && words[1] != "inet" && !(words[1] == "ip6" && here.has_ipv6)) continue;
    const auto w =
        parse_blocking_table(run_tool({nft, "-t", "list", "table", words[1], words[2]}).output);
    if (!w) continue;
    const auto found = describe_blocking(*w, here, filtered_bridges(words[1], here));
    out.insert(out.end(), found.begin(), found.end());
  }
  // Listing a table that does not exist yet would load its kernel module.
  if (read_file("/proc/thread-self/net/ip_tables_names").value_or("").find("filter") ==
      std::string::npos)
    return out;
  if (const auto w = parse_legacy_table(run_tool({"iptables-legacy-save", "-t", "filter"}).output))
    for (auto& line : describe_blocking(*w, here, filtered_bridges("ip", here)))
      out.push_back(std::move(line));
  return out;
}

}  // namespace blixard::network
