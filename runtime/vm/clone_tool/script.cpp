#include "runtime/vm/clone_tool/script.hpp"

#include <array>
#include <cstdint>
#include <string_view>
#include <utility>

namespace blixard::clone_tool {
namespace {

enum reaction : std::uint64_t { as_usual = 0, ignore = 1 };

void on_broken_pipe(reaction what) {
  constexpr int broken_pipe = 13;
  const std::array<std::uint64_t, 4> action{what};
  call(__NR_rt_sigaction, broken_pipe, &action, 0, sizeof action[0]);
}

struct pipe_ends {
  int from = -1;
  int into = -1;
};

/// Executes the shell with `files` as its descriptors 0 to 3.
void become_shell(const char* source, const std::array<long, 4>& files) {
  const char* const argv[] = {"/bin/sh", "-c", source, "renew", nullptr};
  const char* const environment[] = {
      "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", nullptr};
  for (std::size_t to = 0; to < files.size(); ++to) call(__NR_dup2, files[to], to);
  call(__NR_umask, 022);
  on_broken_pipe(as_usual);
  write_file(text{"/proc/self/oom_score_adj"}, "0");
  call(__NR_execve, argv[0], argv, environment);
  call(__NR_exit, 127);
}

failure last_output_line() {
  constexpr int from_end = 2;
  const file output{output_path, O_RDONLY};
  call(__NR_lseek, output.fd(), -400, from_end);  // fails harmlessly if the file is shorter
  const auto end = output.read();
  std::string_view last = "/bin/sh failed";
  for (auto rest = end.view(); !rest.empty();)
    if (const auto line = take_until(rest, '\n'); !line.empty()) last = line;
  return failure{last};
}

}  // namespace

void survive_broken_pipes() { on_broken_pipe(ignore); }

failure script::start(const char* source) {
  const file output{output_path, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND};
  pipe_ends input;
  pipe_ends waits;
  long result = output.fd();
  for (auto* one : {&input, &waits})
    if (result >= 0) result = call(__NR_pipe2, one, O_CLOEXEC);
  if (result >= 0) result = call(__NR_fork);
  if (result < 0) return failure_if_error(result, "start /bin/sh");
  if (result == 0) become_shell(source, {input.from, output.fd(), output.fd(), waits.into});
  pid_ = result;
  raise_priority(pid_);
  input_ = input.into;
  for (const int its : {input.from, waits.into}) call(__NR_close, its);
  return file{waits.from}.read().empty() ? last_output_line() : failure{};
}

failure script::run(std::span<const text> lines) {
  if (pid_ < 0) return failure{"the renewal has already been attempted"};
  {
    const file input{input_};
    for (const auto& line : lines) input.write(text{line, "\n"}.view());
  }
  int status = -1;
  const long pid = std::exchange(pid_, -1);
  while (call(__NR_wait4, pid, &status, 0, 0) == -EINTR) continue;
  return status == 0 ? failure{} : last_output_line();
}

}  // namespace blixard::clone_tool
