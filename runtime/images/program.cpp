#include "runtime/images/program.hpp"

#include "runtime/base/os/errno_text.hpp"
#include "runtime/base/os/process.hpp"

namespace blixard::images {

checked run_program(const std::vector<std::string>& argv,
                    const std::function<bool()>& should_continue, int harmless) {
  const auto done = blixard::run_program(argv, {.limit = std::chrono::milliseconds{0},
                                                .errors_only = true,
                                                .should_continue = should_continue});
  if (done.is_missing)
    return tl::unexpected(make_error(errc::unsupported, "cannot run " + argv[0] + " on this node",
                                     "on Debian, run: apt-get install qemu-utils curl"));
  if (done.exit_code == 0 || done.exit_code == harmless) return {};
  const auto why = done.last_line();
  return tl::unexpected(make_error(mentions_errno(why, {ENOSPC}) ? errc::disk_full : errc::internal,
                                   why.empty() ? argv[0] + ": " + done.reason() : why));
}

checked unpack_qcow2(const std::string& image, const std::string& to,
                     const std::function<bool()>& should_continue) {
  return run_program({"qemu-img", "convert", "-f", "qcow2", "-O", "raw", "-W", image, to},
                     should_continue);
}

}  // namespace blixard::images
