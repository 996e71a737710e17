// `vm migrate`, and how moves look in `vm show`.
#pragma once

#include <array>
#include <memory>
#include <string>

#include "messages/schema/cluster.pb.h"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/flags.hpp"
#include "runtime/cli/core/node_names.hpp"
#include "runtime/cli/core/procedure.hpp"
#include "runtime/cli/core/resource.hpp"
#include "runtime/cli/core/shapes.hpp"

namespace blixard::cli {

inline constexpr std::array move_flags{
    flag_spec{.name = "--to",
              .value = "NODE",
              .help = "the new node [the best other one]",
              .kind = completes::node},
    flag_spec{.name = "--cold",
              .help = "shut it down and start it there, even if it could go live"},
    flag_spec{.name = "--live", .help = "refuse if it would have to be shut down"},
    flag_spec{.name = "--verify", .help = "live, and compare its memory on both nodes first"},
    flag_spec{.name = "--abort", .help = "cancel the move, if the VM has not left yet"},
    flag_spec{.name = "--until-done", .help = "wait until it has moved, as on a terminal"},
    flag_spec{.name = "--no-wait", .help = "only begin it: `vm show` says how far it is"},
    tenant};

namespace build {
[[nodiscard]] result vm_move(const invocation& i, const request_context& c);
}

[[nodiscard]] std::unique_ptr<procedure> make_move(const procedure_plan& plan);

// Empty: there is none.
/// "live to node 2: sent 120 MiB, 72 MiB left"
[[nodiscard]] std::string move_text(const pb::Vm& vm, const node_names& names);
/// Of the last live one.
[[nodiscard]] std::string last_move_text(const pb::Vm& vm, const node_names& names);

[[nodiscard]] json move_json(const pb::Vm& vm);
[[nodiscard]] json last_move_json(const pb::Vm& vm);

}  // namespace blixard::cli
