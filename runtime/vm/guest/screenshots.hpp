// Pictures of one VM's screen, as QEMU's `screendump` makes them: PNG files, given out in pieces.
//
// A picture is never older than the request for it. The guest waits while QEMU packs one, so there
// is a pause behind each, and all who ask meanwhile get the same next one. One that takes several
// pieces is kept for a while as an open file without a name. No clock: times are the owner's.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <tl/expected.hpp>
#include <utility>
#include <vector>

#include "messages/unique_fd.hpp"
#include "runtime/guard/shared/machine_shape.hpp"
#include "runtime/vm/guest/screen_budget.hpp"
#include "runtime/vm/guest/screen_viewers.hpp"

namespace blixard::vm {

class screenshots {
 public:
  static constexpr std::size_t waiting_max = 64;
  static constexpr std::size_t kept_max = 8;
  static constexpr std::uint64_t kept_ms = 30'000;  // since a piece of it was last asked for
  static constexpr std::uint64_t pause_ms = 250;
  /// In QEMU's working directory.
  static constexpr const char* file_name = "screen.png";

  /// `directory`: that one. `execute` calls its handlers while this is there.
  screenshots(screen_budget& budget, std::string directory, qmp_execute execute)
      : budget_(budget), directory_(std::move(directory)), execute_(std::move(execute)) {}

  /// Errors: overloaded, conflict (that picture is not kept any more), those of QEMU.
  void take(const pb::ScreenCall& call, screen_answer done, std::uint64_t now_ms);
  /// After QEMU has answered, and at the deadline.
  void work(std::uint64_t now_ms);
  /// Who waits hears that there will be none.
  void end_all();
  /// Nothing while nobody looks.
  [[nodiscard]] std::optional<std::uint64_t> deadline() const;

 private:
  struct picture {
    std::uint64_t id = 0;
    unique_fd file;
    std::uint64_t bytes = 0;
    std::uint64_t kept_until_ms = 0;
  };

  [[nodiscard]] tl::expected<picture, error> open_dump() const;
  void hand_out(tl::expected<picture, error> made, std::uint64_t now_ms);
  [[nodiscard]] tl::expected<pb::ScreenPiece, error> chunk_of(const picture& p,
                                                              std::uint64_t offset,
                                                              std::uint64_t now_ms);

  screen_budget& budget_;
  const std::string directory_;
  const qmp_execute execute_;
  std::vector<screen_answer> waiting_;                // for the next dump
  std::vector<screen_answer> served_;                 // by the one under way; none: there is none
  std::optional<tl::expected<picture, error>> made_;  // of that, until work() hands it out
  std::uint64_t not_before_ms_ = 0;
  std::deque<picture> kept_;
};

}  // namespace blixard::vm
