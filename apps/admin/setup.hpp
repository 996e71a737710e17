// What `blixard init` and `blixard join` share: their flags, the node's settings file, its data
// directory, and its service.
//
// Both look at what is there, and do what is missing. So they can be run again after they have
// died at any point. Flags are the settings of `blixard node`, and end in the file.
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
    "  --address HOST[:PORT]      where this node listens, and others reach it\n"
    "  --data-dir DIR             folder for its data [/var/lib/blixard]\n"
    "  --config FILE              where its settings go [/etc/blixard/node.toml]. With another\n"
    "                             file, or without systemd, the line that starts the node is "
    "printed\n"
    "  --name NAME, --label K=V, --metrics HOST:PORT, ...\n"
    "                             other settings of `blixard node`: they go into that file\n";

class host_setup {
 public:
  /// Reads the flags of `command` and the file that is there; changes nothing. `own`: settings that
  /// the command does not take. Errors: invalid_argument, and those of the system.
  [[nodiscard]] static or_error<host_setup> of(const std::string& command, const strings& args,
                                               const strings& own);

  strings words;           // that are no flags
  settings_file settings;  // as they are going to be
  std::string data_dir;

  /// Whose data lies there; nothing: nobody's.
  [[nodiscard]] or_error<std::optional<storage::identity>> data_owner() const;
  /// Whether the data directory has certificates of a cluster's own.
  [[nodiscard]] bool has_tls() const;
  /// The process that runs on it; 0: none.
  [[nodiscard]] pid_t running() const;
  /// Settles where the node listens: by --address, else as the file says, else on the address by
  /// which this host reaches `towards`, or that of its default route.
  [[nodiscard]] or_error<void> choose_address(const std::optional<endpoint>& towards);
  /// The settings as a node with the cluster's certificates would take them.
  [[nodiscard]] or_error<node_config> config() const;

  /// Makes the data directory, and the folder for the settings, and sees that both can be written.
  [[nodiscard]] or_error<void> prepare() const;
  /// Does `work` as the data directory's owner: the node must be able to read what root writes,
  /// and root must not follow links that the node's user has laid.
  [[nodiscard]] or_error<void> as_owner(const std::function<or_error<void>()>& work) const;
  [[nodiscard]] or_error<void> save() const;
  /// Whether the file had these settings when this command began.
  [[nodiscard]] bool was_saved() const { return settings.text() == saved_; }

  /// systemd runs here, and starts the node with this file.
  [[nodiscard]] bool has_service() const noexcept { return has_service_; }
  /// `systemctl VERB blixard.service`. A start ends when the node is ready.
  [[nodiscard]] static or_error<void> service(const std::string& verb);
  /// Enables the service, and starts it anew.
  [[nodiscard]] static or_error<void> start_service();
  /// For who has no service: what to do, with the line that starts the node.
  [[nodiscard]] std::string how_to_start() const;

 private:
  host_setup() = default;
  [[nodiscard]] or_error<void> read_settings();

  std::string config_path_;
  std::string saved_;
  std::optional<std::string> address_;
  bool has_service_ = false;
};

/// Where others reach that node.
[[nodiscard]] endpoint address_of(const node_config& config);
/// One question. An answer that is an error is that error.
[[nodiscard]] or_error<pb::Answer> ask_once(client::options whom, frame_kind kind,
                                            const pb::Query& q);
/// Prints it. @returns the exit code that a command of ctl would have.
int report_error(const error& why);
/// Prints the usage where the arguments ask for it.
[[nodiscard]] bool shows_help(const strings& args, const char* usage);

}  // namespace blixard::apps
