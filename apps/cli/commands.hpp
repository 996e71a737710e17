// The programs inside the one binary. Each takes the words behind its name and returns the exit
// code of the process.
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
/// `blixard guest`, `blixard certs`: a script that lies beside the program. Returns on errors only.
int run_script(const std::string& name, const strings& args);
/// What may stand next on a line that begins with `blixard`, for the completion of shells.
int run_complete(const strings& args);
/// Texts that a package has, made from the tables of commands and settings.
int run_texts(const strings& args);

}  // namespace blixard::apps
