// The subcommands of the `blixard` binary. Each takes the arguments after its name and returns the
// process's exit code.
#pragma once

#include "apps/cli/args.hpp"

namespace blixard::apps {

int run_ctl(const strings& args);
int run_repl(const strings& args);
int run_login(const strings& args);
int run_logout(const strings& args);
int run_bench(const strings& args);
int run_init(const strings& args);
int run_join(const strings& args);
int run_recover(const strings& args);
int run_restore(const strings& args);
int run_status(const strings& args);
/// `blixard guest` and `blixard certs`: executes a script installed with the program. Returns only
/// on failure.
int run_script(const std::string& name, const strings& args);
/// `blixard complete`: prints completions of a `blixard` command line for the user's shell.
int run_complete(const strings& args);
/// `blixard texts`: prints documentation generated from the tables of commands and settings.
int run_texts(const strings& args);

}  // namespace blixard::apps
