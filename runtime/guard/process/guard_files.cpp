// Starts the VM's process with the files and sockets that a confined QEMU cannot open itself
// (guard_impl.hpp, passed_files.hpp, nic_filter.hpp).
#include <string>
#include <utility>
#include <vector>

#include "runtime/guard/process/guard_impl.hpp"
#include "runtime/guard/process/nic_filter.hpp"
#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/guard/shared/passed_files.hpp"

namespace blixard::vm {
namespace {

/// QEMU's command line cannot name a descriptor for VNC.
void open_screen_socket(guard_monitor& qemu) {
  const auto arguments = std::string{R"({"type": "vnc", "addresses": [{"type": "fd", "str": ")"} +
                         name_of::screen + "\"}]}";
  qemu.execute_qmp({"display-update", arguments, {passed_file::kind::listener, name_of::screen}},
                   [](const auto& answer) {
                     if (!answer) report_error("no VNC socket: " + answer.error().message);
                   });
}

}  // namespace

tl::expected<child_process, error> guard::start_vm(const std::string& directory,
                                                   child_files files) {
  if (std::ssize(plan_.passed) > tpm_fd - first_passed_fd)
    return tl::unexpected(make_error(errc::too_large, "it has too many disks and CDs"));
  std::vector<unique_fd> opened;
  for (const auto& file : plan_.passed) {
    auto fd = open_passed(".", file);
    if (!fd) return tl::unexpected(fd.error());
    files.passed.push_back(opened.emplace_back(std::move(*fd)).get());
  }
  for (const auto& host : plan_.nic_filters) {
    auto link = open_filtered_link(host);
    if (!link) return tl::unexpected(link.error());
    files.taps.insert(files.taps.end(), {link->nic_end.get(), link->network_end.get()});
    opened.push_back(std::move(link->nic_end));
    (first_nic_filter_ ? opened.emplace_back() : first_nic_filter_) = std::move(link->network_end);
  }
  auto child = start_child(plan_, directory, files, cgroup_);
  if (!child || !monitor_) return child;
  // QEMU has opened its copies when it runs these commands, and closes them with the disk or CD.
  for (const auto& file : plan_.passed) {
    if (file.type == passed_file::kind::listener) continue;
    if (file.type != passed_file::kind::readable) monitor_->passed_disks.push_back(file.path);
    monitor_->execute_qmp("remove-fd", fdset_arguments(file.path), -1, [](const auto&) {});
  }
  if (const auto shape = decode_shape(plan_.shape); shape && shape->screen)
    open_screen_socket(*monitor_);
  return child;
}

void guard::allow_udp_answers(bool are_allowed) {
  if (!first_nic_filter_) return;
  if (auto set = set_nic_filter(first_nic_filter_, plan_.nic_filters.front(), are_allowed); !set)
    report_error(set.error().message);
}

}  // namespace blixard::vm
