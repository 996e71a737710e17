# Writes OUTPUT, which defines the constants of version.hpp. Runs in every build, but changes OUTPUT only if the version
# has changed. A new commit therefore recompiles this one file.
#
# The version is RELEASE+DATE.TIME.HASH of the last commit, in UTC, so that apt sorts a later commit after an earlier
# one. ".dirty" is appended if tracked files have uncommitted changes. Outside a git checkout there is no hash, and the
# time is that of this file, which `git archive` sets to the time of the commit.
cmake_path(GET CMAKE_CURRENT_LIST_DIR PARENT_PATH root)
set(git git --no-optional-locks --git-dir=${root}/.git --work-tree=${root})
set(ENV{TZ} UTC)
execute_process(COMMAND ${git} log -1 --no-show-signature --abbrev=7 --date=format-local:%Y%m%d.%H%M%S --format=%cd.%h
  OUTPUT_VARIABLE build OUTPUT_STRIP_TRAILING_WHITESPACE ERROR_QUIET)
if(build)
  execute_process(COMMAND ${git} status --porcelain --untracked-files=no OUTPUT_VARIABLE changes)
  if(changes)
    string(APPEND build .dirty)
  endif()
else()
  file(TIMESTAMP ${CMAKE_CURRENT_LIST_FILE} build %Y%m%d.%H%M%S UTC)
endif()
file(CONFIGURE OUTPUT ${OUTPUT} @ONLY CONTENT [[
#include "apps/version.hpp"

const char* const blixard::version = "@RELEASE@+@build@";
const char* const blixard::build_profile = "@PROFILE@";
]])
