// Code shared by `blixard init` and `blixard join`: their flags, the node's settings file, its data
// directory and its service.
//
// Both commands inspect the current state and do only the missing steps, so they can be run again
// after an interruption at any point. Their flags are the settings of `blixard node`, and are saved
// in the settings file.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>
#include <tl/expected.hpp>

#include "apps/cli/args.hpp"
#include "messages/schema/cluster.pb.h"
#include "runtime/base/config/settings_file.hpp"
#include "runtime/client/client.hpp"
#include "runtime/consensus/storage/data_dir.hpp"

namespace blixard::apps {

template <class T>
using or_error = tl::expected<T, error>;

inline constexpr const char* setup_usage =
    "  --address HOST[:PORT]      address at which this node listens and others reach it\n"
    "  --second-address IP        address on a second network, used if the first one fails\n"
    "  --data-dir DIR             data directory [/var/lib/blixard]\n"
    "  --config FILE              settings file [/etc/blixard/node.toml]. With another file, or\n"
    "                             without systemd, the start command is printed instead of run\n"
    "  --name NAME, --label K=V, --metrics HOST:PORT, ...\n"
    "                             other settings of `blixard node`, saved in that file\n";

class host_setup {
 public:
  /// Parses the flags of `command` and reads the existing settings file; changes nothing.
  /// `excluded` lists the settings that the command does not accept. Errors: invalid_argument, and
  /// system errors.
  [[nodiscard]] static or_error<host_setup> of(const std::string& command, const strings& args,
                                               const strings& excluded);

  strings words;           // positional arguments
  settings_file settings;  // the settings that save() will write
  std::string data_dir;

  /// Returns the node and cluster that own the data directory, or nullopt if it has no data.
  [[nodiscard]] or_error<std::optional<storage::identity>> data_owner() const;
  /// Returns true if the data directory has certificates from a cluster's own CA.
  [[nodiscard]] bool has_tls() const;
  /// Returns the pid of the node that runs on the data directory, or 0.
  [[nodiscard]] pid_t running() const;
  /// Chooses the address to listen on. In order of preference: --address, the settings file, the
  /// local address from which this host reaches `towards`, and the address of the default route.
  [[nodiscard]] or_error<void> choose_address(const std::optional<endpoint>& towards);
  /// Gives a node that has no name the first label of its host's name, if that is a valid one.
  void name_after_host();
  /// Returns the configuration that a node with the cluster's certificates would read from the
  /// settings.
  [[nodiscard]] or_error<node_config> config() const;

  /// Creates the data directory and the directory of the settings file, and checks that both are
  /// writable.
  [[nodiscard]] or_error<void> prepare() const;
  /// Runs `work` as the owner of the data directory; see become_owner_of().
  [[nodiscard]] or_error<void> as_owner(const std::function<or_error<void>()>& work) const;
  [[nodiscard]] or_error<void> save() const;
  /// Returns true if the file already had these settings when the command started.
  [[nodiscard]] bool was_saved() const { return settings.text() == saved_; }

  /// Returns true if systemd is running and its service starts the node with this settings file.
  [[nodiscard]] bool has_service() const noexcept { return has_service_; }
  /// Runs `systemctl VERB blixard.service`. A start returns when the node is ready.
  [[nodiscard]] static or_error<void> service(const std::string& verb);
  /// Enables the service and restarts it.
  [[nodiscard]] static or_error<void> start_service();
  /// Returns instructions for starting the node by hand, for hosts without the service.
  [[nodiscard]] std::string how_to_start() const;

 private:
  host_setup() = default;
  [[nodiscard]] or_error<void> read_settings();

  std::string config_path_;
  std::string saved_;
  std::optional<std::string> address_;
  bool has_service_ = false;
};

/// Returns the address at which other nodes reach this node.
[[nodiscard]] endpoint address_of(const node_config& config);
/// Sends one query. An answer that holds an error is returned as that error.
[[nodiscard]] or_error<pb::Answer> ask_once(client::options options, frame_kind kind,
                                            const pb::Query& q);
/// If root calls this and the directory exists, the process continues as its owner. The node must
/// be able to read the files that it creates, and root must not follow that user's symlinks.
[[nodiscard]] or_error<void> become_owner_of(const std::string& data_dir);
/// Prints the error and returns the exit code that `blixard ctl` would use for it.
int report_error(const error& why);
/// Prints the usage and returns true if the arguments contain --help or -h.
[[nodiscard]] bool shows_help(const strings& args, const char* usage);

}  // namespace blixard::apps
