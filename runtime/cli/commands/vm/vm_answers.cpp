// What `vm create` and `vm set` say in addition to the VM's state.
#include <algorithm>

#include "runtime/base/text/text_table.hpp"
#include "runtime/cli/commands/vm/vm.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/quantities.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {
namespace {

/// A snapshot, a backup or an imported disk has been used before, and so has its own logins.
bool is_new_from_cloud_image(const pb::Vm& vm, const invocation& inv) {
  const auto& spec = vm.spec();
  return inv.spec->verb == "create" && spec.boots_own_disk() && spec.os() != pb::OS_WINDOWS &&
         is_dns_label(spec.image()) && !is_temporary_image(spec.image());
}

std::string how_to_connect(const pb::Vm& vm, const invocation& inv) {
  constexpr std::uint32_t ssh_port = 22;
  const auto& spec = vm.spec();
  const auto& login = spec.first_boot();
  const auto about = [&](const char* command) {
    return "`" + command_about(command, spec.tenant(), spec.name()) + "`";
  };
  if (login.ssh_keys().empty() && !login.ssh_password() && login.user_data().empty())
    return login.password_hash().empty() ? "" : "to log in: " + about("vm console") + "\n";
  const auto user = login.user().empty() ? "USER" : login.user();
  const auto forwarded = std::ranges::find(spec.ports(), ssh_port, &pb::PortForward::guest);
  const auto published = std::ranges::find(spec.publish(), ssh_port, &pb::PublishedPort::guest);
  std::string out = "to log in: `ssh ";
  if (published != spec.publish().end())
    out += "-p " + std::to_string(published->host()) + " " + user + "@HOST`, for any node's host";
  else if (forwarded != spec.ports().end())
    out += "-p " + std::to_string(forwarded->host()) + " " + user +
           "@localhost` on the host of the VM's node";
  else if (!vm.nics().empty() && !vm.nics(0).address().empty())
    out += user + "@" + vm.nics(0).address() + "` on a node's host";
  else
    out += user + "@ADDRESS`; " + about("vm show") + " shows the address once the guest has one";
  if (login.user().empty()) out += "; USER is the image's own, such as debian, ubuntu or almalinux";
  return inv.has("--stopped") ? "" : out + "\n";
}

}  // namespace

std::vector<std::string> vm_change_warnings(const pb::Vm& vm, const invocation& inv) {
  const auto& login = vm.spec().first_boot();
  const bool has_login = inv.has("--like") || inv.has("--user-data") ||
                         inv.has("--password-hash") || !login.ssh_keys().empty();
  if (is_new_from_cloud_image(vm, inv) && !has_login)
    return {
        "nobody can log in to a cloud image without --ssh-key, --password or --user-data; "
        "it reads them only at its first boot"};
  if (inv.spec->verb == "set" && !vm.meta().stack().empty())
    return {"the VM belongs to stack " + vm.meta().stack() +
            ", whose next apply undoes this change"};
  return {};
}

std::string vm_change_text(const pb::Vm& vm, const invocation& inv) {
  auto out = inv.spec->verb == "delete" && inv.has("--wait") ? shown_name(vm.spec()) + ": deleted\n"
                                                             : vm_line(vm, inv.names());
  if (inv.spec->verb == "set")
    out.insert(shown_name(vm.spec()).size() + 1, " set" + given_flags_text(inv) + ";");
  for (const auto& warning : vm_change_warnings(vm, inv))
    out += "warning: " + printable(warning) + "\n";
  return is_new_from_cloud_image(vm, inv) ? out + how_to_connect(vm, inv) : out;
}

}  // namespace blixard::cli
