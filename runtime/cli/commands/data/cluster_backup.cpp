// `cluster backup FILE`: downloads the cluster state from a node in chunks, and writes it to a
// local file or to a stream.
//
// The file is a consistent snapshot of the whole state, with a format version and a checksum over
// every byte (runtime/consensus/storage/README.md, "Snapshot file"). It is named FILE.tmp until it
// is complete and synced to disk.

#include <filesystem>

#include "messages/schema/cluster.pb.h"
#include "runtime/base/files/atomic_file.hpp"
#include "runtime/base/os/home.hpp"
#include "runtime/cli/core/build_helpers.hpp"
#include "runtime/cli/core/file_stream.hpp"
#include "runtime/cli/core/procedure.hpp"

namespace blixard::cli {
namespace {

class backup final : public procedure {
 public:
  explicit backup(const procedure_plan& plan)
      : inv_(plan.inv),
        timeout_ms_(plan.timeout_ms),
        path_(expand_home(plan.inv.args[0], home_directory())),
        file_(path_) {}

  task::step start(task_clock now) override {
    if (auto ok = inv_.stream == nullptr ? begin_file() : build::checked{}; !ok)
      return finish_with(ok.error());
    return send_one(inv_.spec->build(inv_, {.now_ms = now.wall_ms, .timeout_ms = timeout_ms_}));
  }

  task::step on_reply(const reply& r, task_clock now, std::size_t /*which*/) override {
    auto got = result_of(r);
    if (!got.ok()) return finish_with(std::move(got));
    const auto& chunk = got.answer->backup();
    if (chunk.offset() != bytes_ || chunk.data().empty())
      return finish_with(make_error(errc::unsupported, "a chunk of the backup is missing"));
    if (inv_.stream != nullptr && bytes_ == 0) inv_.stream->open("cluster.backup", std::nullopt);
    if (inv_.stream != nullptr)
      inv_.stream->write(chunk.data());
    else if (auto added = file_.write(bytes_, chunk.data()); !added)
      return finish_with(added.error());
    bytes_ += chunk.data().size();
    next_request_ = next_chunk_request(chunk.id(), got.node);
    if (!chunk.last()) return on_timer(now);
    if (inv_.stream == nullptr)
      if (auto placed = file_.end().and_then([&] { return file_.place(); }); !placed)
        return finish_with(placed.error());
    auto summary = std::make_shared<pb::Answer>();
    summary->mutable_backup()->set_offset(bytes_);
    got.answer = std::move(summary);
    return finish_with(std::move(got));
  }

  task::step on_timer(task_clock /*now*/) override {
    if (inv_.stream != nullptr && !inv_.stream->has_capacity()) return wait_for_stream();
    return send_one(next_request_);
  }

 private:
  /// Checks that the file can be written before the node does any work.
  build::checked begin_file() {
    std::error_code ignored;
    const auto existing = std::filesystem::status(path_, ignored);
    if (!exists(existing) || is_regular_file(existing)) return file_.begin();
    return build::refuse(
        inv_.args[0] + (is_directory(existing) ? " is a directory" : " is not a regular file"),
        "specify the name of the file to write");
  }

  /// Builds the request for the next chunk. Each chunk gets the full timeout.
  [[nodiscard]] request next_chunk_request(std::uint64_t id, node_id from) const {
    pb::Query query;
    query.mutable_backup()->set_id(id);
    request_context c;
    c.timeout_ms = timeout_ms_;
    auto r = build::make_request(frame_kind::local, query, c);
    r.target = from;
    return r;
  }

  const invocation inv_;
  const std::uint32_t timeout_ms_;
  const std::string path_;
  atomic_file file_;  // unused with a stream
  request next_request_;
  std::uint64_t bytes_ = 0;
};

}  // namespace

std::unique_ptr<procedure> make_backup(const procedure_plan& plan) {
  return std::make_unique<backup>(plan);
}

}  // namespace blixard::cli
