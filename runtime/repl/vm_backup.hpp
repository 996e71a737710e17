// The two halves of the noun `backup` (INTERNAL to the command line).
#pragma once

#include <array>
#include <memory>

#include "runtime/repl/build_parts.hpp"
#include "runtime/repl/flags.hpp"
#include "runtime/repl/node_job.hpp"
#include "runtime/repl/procedure.hpp"

namespace blixard::repl {

inline constexpr std::array restore_flags{
    flag_spec{.name = "--stopped", .help = "create it without starting it"},
    flag_spec{.name = "--no-publish", .help = "publish none of its ports"},
    flag_spec{.name = "--ip",
              .value = "ADDRESS",
              .help = "its address on one of its networks [as before]",
              .repeated = true},
    flag_spec{.name = "--port",
              .value = "HOST:GUEST",
              .help = "forward this port of its node, and none of the former ones",
              .repeated = true},
    tenant,
    time_limit};

namespace build {
/// The procedure does it; this checks what was typed.
result backup_restore(const invocation& i, const request_context& c);
}  // namespace build

[[nodiscard]] std::unique_ptr<procedure> make_backup_restore(const procedure_plan& plan);

}  // namespace blixard::repl
