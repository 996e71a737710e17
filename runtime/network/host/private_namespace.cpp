#include "runtime/network/host/private_namespace.hpp"

#include <fcntl.h>
#include <sched.h>
#include <unistd.h>

#include <filesystem>

#include "messages/unique_fd.hpp"
#include "runtime/base/os/capabilities.hpp"
#include "runtime/base/os/system.hpp"
#include "runtime/network/plan/tools.hpp"

namespace blixard::network {
namespace {

constexpr const char* space_record_name = "network-space";

bool write_to(const char* path, const std::string& text) {
  const unique_fd file{::open(path, O_WRONLY | O_CLOEXEC)};
  return file && ::write(file.get(), text.data(), text.size()) == static_cast<ssize_t>(text.size());
}

/// Creates the user and network namespaces, and maps the current user and group to themselves.
bool make_namespaces() {
  const auto user = std::to_string(::getuid());
  const auto group = std::to_string(::getgid());
  return ::unshare(CLONE_NEWUSER | CLONE_NEWNET) == 0 && write_to("/proc/self/setgroups", "deny") &&
         write_to("/proc/self/uid_map", user + " " + user + " 1") &&
         write_to("/proc/self/gid_map", group + " " + group + " 1");
}

}  // namespace

private_namespace::private_namespace(const std::string& directory)
    : directory_(directory),
      holder_(persistent_process::find(directory + "/" + space_record_name)),
      uplink_(directory) {}

tl::expected<void, error> private_namespace::start_holder() {
  const auto program = find_tool("sleep");
  holder_ = persistent_process::begin({program, "infinity"}, directory_, [](int ready) {
    return make_namespaces() && ::write(ready, "1", 1) == 1;
  });
  if (holder_.pid == 0) return unsupported("this host does not allow unprivileged user namespaces");
  return {};
}

/// Joins the user namespace, which grants root's network capabilities inside it. The iproute2 and
/// nftables tools and the VM guards inherit these capabilities.
tl::expected<void, error> private_namespace::join_user_namespace() const {
  const auto namespace_path = "/proc/" + std::to_string(holder_.pid) + "/ns/user";
  const unique_fd space{::open(namespace_path.c_str(), O_RDONLY | O_CLOEXEC)};
  if (!space || ::setns(space.get(), CLONE_NEWUSER) != 0)
    return tl::unexpected(system_error("a user namespace"));
  if (!pass_on_network_capabilities())
    return unsupported("this host does not let unprivileged users manage a network namespace");
  return {};
}

tl::expected<private_namespace, error> private_namespace::enter(const std::string& data_dir) {
  if (::access("/dev/net/tun", R_OK | W_OK) != 0)
    return tl::unexpected(system_error("/dev/net/tun"));
  std::error_code failed;
  std::filesystem::create_directories(data_dir, failed);
  private_namespace out{std::filesystem::absolute(data_dir, failed).string()};
  const bool is_new = !out.holder_.is_running();
  if (is_new) {
    out.uplink_.end();
    if (auto done = out.start_holder(); !done) return tl::unexpected(done.error());
  }
  if (auto done = out.uplink_.open(out.holder_); !done) {
    if (is_new) out.end();
    return tl::unexpected(done.error());
  }
  out.holder_.keep(out.directory_ + "/" + space_record_name);
  if (auto done = out.join_user_namespace(); !done) {
    if (is_new) out.end();
    return tl::unexpected(done.error());
  }
  return out;
}

void private_namespace::remove_leftovers(const std::string& data_dir) {
  private_namespace{data_dir}.end();
}

std::string private_namespace::path() const {
  return "/proc/" + std::to_string(holder_.pid) + "/ns/net";
}

void private_namespace::attach_thread() const {
  const unique_fd space{::open(path().c_str(), O_RDONLY | O_CLOEXEC)};
  ::setns(space.get(), CLONE_NEWNET);
}

void private_namespace::end() {
  uplink_.end();
  holder_.end();
  ::unlink((directory_ + "/" + space_record_name).c_str());
}

}  // namespace blixard::network
