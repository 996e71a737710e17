// Runs the subcommands that are shell scripts: `blixard guest` and `blixard certs`. The scripts are
// in PREFIX/libexec/blixard of an installation, or in scripts/ of the source checkout.
#include <unistd.h>

#include <filesystem>

#include "apps/cli/commands.hpp"
#include "runtime/base/os/process.hpp"
#include "runtime/base/os/system.hpp"

namespace blixard::apps {

int run_script(const std::string& name, const strings& args) {
  std::error_code failed;
  const auto here = std::filesystem::read_symlink("/proc/self/exe", failed).parent_path();
  auto script = (here / "../libexec/blixard" / name).lexically_normal().string();
  // In a checkout, the program is build/KIND/apps/blixard.
  if (::access(script.c_str(), X_OK) != 0)
    if (auto other = (here / "../../../scripts" / name).lexically_normal().string();
        ::access(other.c_str(), X_OK) == 0)
      script = std::move(other);
  strings words{script};
  words.insert(words.end(), args.begin(), args.end());
  ::execv(script.c_str(), pointers_to(words).data());
  return report_error(ctl_exit::failed, system_error(script).message);
}

}  // namespace blixard::apps
