#include "apps/admin/setup.hpp"

#include <fcntl.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <netinet/in.h>
#include <pwd.h>
#include <spawn.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cctype>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <map>
#include <sstream>
#include <utility>

#include "messages/check.hpp"
#include "messages/proto.hpp"
#include "runtime/base/config/settings.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/base/os/input_file.hpp"
#include "runtime/base/os/status_page.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/base/text/names.hpp"
#include "runtime/base/text/node_number.hpp"
#include "runtime/base/text/utf8.hpp"
#include "runtime/disks/pools/pool_files.hpp"
#include "runtime/net/io/socket.hpp"

namespace blixard::apps {
namespace {

constexpr const char* service_settings = "/etc/blixard/node.toml";
constexpr const char* service_user = "blixard";
constexpr const char* service_unit = "blixard.service";

tl::unexpected<error> usage_error(std::string message, std::string hint = {}) {
  return tl::unexpected(make_error(errc::invalid_argument, std::move(message), std::move(hint)));
}

std::string absolute_path(const std::string& path) {
  std::error_code ignored;
  auto out = std::filesystem::absolute(expand_home(path, home_directory()), ignored).string();
  while (out.size() > 1 && out.back() == '/') out.pop_back();
  return out;
}

// ---------------------------------------------------------------- flags

struct typed_flags {
  std::map<std::string, strings> values;  // by name
  strings words;
};

or_error<typed_flags> split_flags(const std::string& command, const strings& args,
                                  const strings& excluded) {
  const auto help = "see blixard " + command + " --help";
  strings known{"--address", "--config"};
  for (const auto& s : setting_table())
    if (std::ranges::find(excluded, s.name) == excluded.end())
      known.push_back("--" + std::string(s.name));
  typed_flags out;
  for (auto at = args.begin(); at != args.end(); ++at) {
    if (!at->starts_with("-") || *at == "-") {
      out.words.push_back(*at);
      continue;
    }
    const auto equals = at->find('=');
    const auto flag = at->substr(0, equals);
    const auto* s = flag.starts_with("--") ? find_setting(flag.substr(2)) : nullptr;
    if (std::ranges::find(known, flag) == known.end()) {
      const auto meant =
          flag == "--bind" ? "did you mean --address?" : hint_for_unknown(flag, known);
      return usage_error("unknown flag " + flag, meant.empty() ? help : meant);
    }
    std::string value = "true";
    if (equals != std::string::npos)
      value = at->substr(equals + 1);
    else if (s == nullptr || s->kind != setting_kind::toggle)
      value = std::next(at) == args.end() ? "" : *++at;
    if (value.empty() || !is_utf8(value)) return usage_error(flag + " needs a value", help);
    if (flag == "--config" || (s != nullptr && (s->value == "DIR" || s->value == "FILE")))
      value = absolute_path(value);
    node_config scratch;
    if (const auto fits = s == nullptr ? or_error<void>{} : s->apply(scratch, value); !fits)
      return usage_error(flag + ": " + fits.error().message, fits.error().hint);
    out.values[flag.substr(2)].push_back(std::move(value));
  }
  return out;
}

// ---------------------------------------------------------------- addresses

/// Returns the interface of the default route, or an empty string if there is none.
std::string default_route_interface(int family) {
  const bool is_v4 = family == AF_INET;
  std::ifstream in{is_v4 ? "/proc/net/route" : "/proc/net/ipv6_route"};
  for (std::string line; std::getline(in, line);) {
    std::istringstream fields{line};
    std::array<std::string, 10> field;
    for (auto& one : field) fields >> one;
    const auto& link = field[is_v4 ? 0 : 9];
    if ((is_v4 ? field[7] == "00000000" : field[1] == "00") && link != "lo") return link;
  }
  return {};
}

std::string numeric_host(const sockaddr* a) {
  std::array<char, NI_MAXHOST> host{};
  const socklen_t size = a->sa_family == AF_INET ? sizeof(sockaddr_in) : sizeof(sockaddr_in6);
  return ::getnameinfo(a, size, host.data(), host.size(), nullptr, 0, NI_NUMERICHOST) == 0
             ? host.data()
             : "";
}

std::string host_of_default_route() {
  ifaddrs* all = nullptr;
  if (::getifaddrs(&all) != 0) return {};
  std::string out;
  for (const int family : {AF_INET, AF_INET6}) {
    const auto link = default_route_interface(family);
    for (const auto* a = all; a != nullptr && out.empty(); a = a->ifa_next)
      if (a->ifa_addr != nullptr && a->ifa_addr->sa_family == family && link == a->ifa_name)
        if (auto host = numeric_host(a->ifa_addr); !host.starts_with("fe80:"))
          out = std::move(host);
  }
  ::freeifaddrs(all);
  return out;
}

/// Returns the local address that the kernel chooses for a connection to `other`.
std::string local_address_for(const endpoint& other) {
  const auto where = net::address::parse(to_string(other));
  if (!where) return {};
  const auto fd = net::start_connect(*where);
  if (!fd) return {};
  return parse_endpoint(net::local_endpoint(fd->get()).to_string()).value_or(endpoint{}).host;
}

or_error<endpoint> parse_address_flag(const std::string& text, std::uint16_t port) {
  const auto own_port = ":" + std::to_string(port);
  for (const auto& whole : {text, text + own_port, "[" + text + "]" + own_port})
    if (const auto a = net::address::parse(whole); a && a->port() != 0)
      return parse_endpoint(a->to_string());
  return usage_error("--address: \"" + text + "\" is not an IP address with an optional port",
                     "such as --address 10.0.0.1 or --address 10.0.0.1:7001");
}

// ---------------------------------------------------------------- the service

/// Returns true if systemctl exited with code 0.
bool systemctl(strings words, bool is_silent) {
  words.insert(words.begin(), "systemctl");
  std::vector<char*> argv(words.size() + 1);
  std::ranges::transform(words, argv.begin(), [](auto& word) { return word.data(); });
  posix_spawn_file_actions_t files;
  posix_spawn_file_actions_init(&files);
  posix_spawn_file_actions_addopen(&files, STDOUT_FILENO, "/dev/null", O_WRONLY, 0);
  if (is_silent) posix_spawn_file_actions_adddup2(&files, STDOUT_FILENO, STDERR_FILENO);
  pid_t pid = 0;
  const int failed = ::posix_spawnp(&pid, argv[0], &files, nullptr, argv.data(), environ);
  posix_spawn_file_actions_destroy(&files);
  int status = 0;
  return failed == 0 && ::waitpid(pid, &status, 0) == pid && status == 0;
}

std::string shell_quote(const std::string& word) {
  const auto is_plain = [](unsigned char c) {
    return std::isalnum(c) != 0 || c == '/' || c == '.' || c == '-' || c == '_';
  };
  if (std::ranges::all_of(word, is_plain)) return word;
  std::string out = "'";
  for (const char c : word) out += c == '\'' ? std::string{"'\\''"} : std::string(1, c);
  return out + "'";
}

or_error<void> make_writable(const std::string& directory, const char* flag) {
  std::error_code failed;
  std::filesystem::create_directories(directory, failed);
  if (!failed && ::access(directory.c_str(), W_OK) == 0) return {};
  auto why = system_error("cannot write in " + directory, failed ? failed.value() : errno);
  why.hint = std::string{"run this command with sudo, or choose another path with "} + flag;
  return tl::unexpected(std::move(why));
}

}  // namespace

or_error<host_setup> host_setup::of(const std::string& command, const strings& args,
                                    const strings& excluded) {
  auto flags = split_flags(command, args, excluded);
  if (!flags) return tl::unexpected(flags.error());
  host_setup out;
  out.words = std::move(flags->words);
  const auto config = flags->values.extract("config");
  out.config_path_ = config ? config.mapped().back() : service_settings;
  if (const auto address = flags->values.extract("address")) out.address_ = address.mapped().back();
  if (auto read = out.read_settings(); !read) return tl::unexpected(read.error());
  for (const auto& [name, values] : flags->values) out.settings.set(name, values);
  if (out.settings.get("tls-cert") || out.settings.get("tls-key"))
    return usage_error(
        "this node is set up with your own certificates (tls-cert, tls-key), and `blixard " +
            command + "` is only for clusters with a built-in certificate authority",
        "start it with `blixard node`, or remove tls-cert and tls-key from the flags and from " +
            out.config_path_);
  out.data_dir = absolute_path(out.settings.get("data-dir").value_or(service_data));
  out.settings.set("data-dir", {out.data_dir});
  const auto has = [&](const char* name) {
    return ::access((out.data_dir + name).c_str(), F_OK) == 0;
  };
  if (has("/tls/ca.pem") && !out.has_tls() && !has("/join.key"))
    return usage_error(
        out.data_dir + "/tls holds certificates that `blixard " + command + "` did not create",
        "move that directory away: the cluster stores its own certificates there");
  out.has_service_ = out.config_path_ == service_settings &&
                     ::access("/run/systemd/system", F_OK) == 0 &&
                     systemctl({"cat", service_unit}, true);
  return out;
}

or_error<void> host_setup::read_settings() {
  auto text = read_named_file(config_path_);
  if (!text && text.error().code == errc::not_found) return {};
  if (!text)
    return tl::unexpected(make_error(
        text.error().code, config_path_ + ": " + text.error().message,
        text.error().code == errc::permission_denied ? "run this command with sudo" : ""));
  return settings_file::parse(std::move(*text), config_path_).map([&](settings_file read) {
    settings = std::move(read);
    saved_ = settings.text();
  });
}

or_error<std::optional<storage::identity>> host_setup::data_owner() const {
  storage::posix_file_system files;
  const auto owner = storage::stored_owner(files, data_dir);
  if (owner) return std::optional{*owner};
  if (owner.error().code == storage::storage_errc::not_found) return std::nullopt;
  return tl::unexpected(make_error(
      errc::invalid_state, owner.error().message,
      "`blixard join` and `blixard restore` set damaged files aside, and keep the disks"));
}

bool host_setup::has_tls() const { return has_own_tls(data_dir, system_sources()); }

pid_t host_setup::running() const {
  const auto page = status_page_reader::open(data_dir + "/status");
  return page && page->is_writer_alive() ? static_cast<pid_t>(page->pid()) : 0;
}

or_error<void> host_setup::choose_address(const std::optional<endpoint>& towards) {
  // The node itself starts without it, because its interface may come up later.
  if (const auto second =
          parse_address_flag(settings.get("second-address").value_or(""), node_config{}.bind.port))
    if (const auto port = net::listen_on(*net::address::parse(to_string(*second)));
        !port && port.error().code == errc::not_found)
      return usage_error("--second-address: this host does not have the address " + second->host,
                         "see `ip address`");
  const auto before = parse_endpoint(settings.get("bind").value_or(""));
  const auto port = before && before->port != 0 ? before->port : node_config{}.bind.port;
  if (!address_ && before && before->port != 0 && (has_tls() || !is_loopback(*before))) return {};
  auto host = address_.value_or(towards ? local_address_for(*towards) : "");
  if (host.empty()) host = host_of_default_route();
  if (host.empty())
    return usage_error("this host has no default route, so its address is not known",
                       "specify it with --address, such as --address 10.0.0.1");
  const auto chosen = parse_address_flag(host, port);
  if (!chosen) return tl::unexpected(chosen.error());
  const auto advertised = parse_endpoint(settings.get("advertise").value_or(""));
  if (advertised && is_loopback(*advertised) && !is_loopback(*chosen)) settings.erase("advertise");
  settings.set("bind", {to_string(*chosen)});
  return {};
}

void host_setup::name_after_host() {
  std::array<char, 256> own{};
  if (settings.get("name") || ::gethostname(own.data(), own.size() - 1) != 0) return;
  std::string name{own.data(), std::strcspn(own.data(), ".")};
  std::ranges::transform(name, name.begin(),
                         [](unsigned char c) { return static_cast<char>(std::tolower(c)); });
  if (is_dns_label(name) && name != "localhost" && !reads_as_node_number(name))
    settings.set("name", {name});
}

or_error<node_config> host_setup::config() const {
  config_sources sources;
  sources.home = home_directory();
  sources.read_file = [&](const std::string& path) -> or_error<std::string> {
    return path == config_path_ ? settings.text() : "-----BEGIN ";
  };
  auto parsed = parse_node_config(strings{"--config", config_path_}, sources);
  if (!parsed) return usage_error(parsed.error().message, parsed.error().hint);
  return std::move(parsed->config);
}

or_error<void> host_setup::prepare() const {
  const auto directory = std::filesystem::path(config_path_).parent_path().string();
  if (auto ok = make_writable(directory, "--config"); !ok) return ok;
  const bool is_new = ::access(data_dir.c_str(), F_OK) != 0;
  if (auto ok = make_writable(data_dir, "--data-dir"); !ok) return ok;
  if (is_new) ::chmod(data_dir.c_str(), 0750);
  if (auto local = disks::check_local_directory(data_dir);
      !local && ::access((data_dir + "/node.json").c_str(), F_OK) != 0) {
    if (is_new) ::rmdir(data_dir.c_str());
    local.error().hint = "choose a local directory with --data-dir";
    return local;
  }
  if (!has_service_ || ::access((data_dir + "/node.json").c_str(), F_OK) == 0) return {};
  const auto* user = ::getpwnam(service_user);  // NOLINT(concurrency-mt-unsafe): one thread
  if (user == nullptr)
    return tl::unexpected(make_error(errc::invalid_state, "the service's user does not exist",
                                     "run systemd-sysusers to create it"));
  if (::chown(data_dir.c_str(), user->pw_uid, user->pw_gid) == 0) return {};
  return tl::unexpected(
      system_error("cannot change the owner of " + data_dir + " to the service's user"));
}

or_error<void> host_setup::as_owner(const std::function<or_error<void>()>& work) const {
  if (::geteuid() != 0) return work();
  const auto group = ::getegid();
  auto done = become_owner_of(data_dir).and_then(work);
  CHECK(::seteuid(0) == 0 && ::setegid(group) == 0);
  return done;
}

// The file holds no secrets, and the service's user must be able to read it.
or_error<void> host_setup::save() const {
  return write_file(config_path_, settings.text(), true).and_then([&]() -> or_error<void> {
    if (::chmod(config_path_.c_str(), 0644) == 0) return {};
    return tl::unexpected(system_error("cannot let the node read " + config_path_));
  });
}

or_error<void> host_setup::service(const std::string& verb) {
  if (systemctl({"--quiet", verb, service_unit}, false)) return {};
  return tl::unexpected(
      make_error(errc::invalid_state, "systemctl " + verb + " blixard failed",
                 "`journalctl -u blixard` shows why. Fix the problem and run this command again"));
}

or_error<void> host_setup::start_service() {
  return service("enable").and_then([] { return service("restart"); });
}

std::string host_setup::how_to_start() const {
  const auto pid = running();
  return (pid == 0 ? "start it" : "stop process " + std::to_string(pid) + " and start it again") +
         ":\n  blixard node --config " + shell_quote(config_path_) + "\n";
}

endpoint address_of(const node_config& config) { return config.advertise.value_or(config.bind); }

or_error<pb::Answer> ask_once(client::options options, frame_kind kind, const pb::Query& q) {
  client::client client{std::move(options)};
  or_error<pb::Answer> out;
  client.submit({.kind = kind, .body = to_slice(q)}, [&](const client::reply& reply) {
    if (!reply)
      out = tl::unexpected(reply.error());
    else if (!out->ParseFromArray(reply->data(), static_cast<int>(reply->size())))
      out = tl::unexpected(make_error(errc::internal, "the answer cannot be parsed"));
  });
  while (client.outstanding() > 0) client.poll(1000);
  if (!out || out->error() == 0) return out;
  return tl::unexpected(make_error(static_cast<errc>(out->error()), out->message(), out->hint()));
}

or_error<void> become_owner_of(const std::string& data_dir) {
  struct stat directory {};
  if (::geteuid() != 0 || ::stat(data_dir.c_str(), &directory) != 0) return {};
  if (::setegid(directory.st_gid) == 0 && ::seteuid(directory.st_uid) == 0) return {};
  return tl::unexpected(system_error("cannot act as the owner of " + data_dir));
}

int report_error(const error& why) {
  return report_error(cli::ctl_exit_code(why.code), why.message, why.hint);
}

bool shows_help(const strings& args, const char* usage) {
  if (std::ranges::none_of(args, [](const auto& a) { return a == "--help" || a == "-h"; }))
    return false;
  std::fputs(usage, stdout);
  std::fputs(setup_usage, stdout);
  return true;
}

}  // namespace blixard::apps
