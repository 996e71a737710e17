#include "runtime/client/batcher.hpp"

#include <algorithm>
#include <utility>

namespace blixard::client {

batcher::verdict batcher::add(const frame_header& h, const slice& body) {
  if ((h.kind != frame_kind::command && h.kind != frame_kind::query) || h.target ||
      body.size() > batches::put_max_bytes)
    return verdict::not_batched;
  auto& batch = open_[h.kind == frame_kind::query ? 1 : 0];
  const auto before = batch.requests.size();
  if (batches::read(h.kind, body.text(), batch.operations) != batches::form::lone) {
    batch.operations.resize(before);
    return verdict::not_batched;
  }
  if (before == 0) batch.first = h;
  const auto [earlier, later] = std::minmax(h.deadline_ms, batch.first.deadline_ms);
  if (before == limits::client_outstanding_max || batch.bytes + body.size() > batch_max_bytes ||
      later - earlier > deadline_slack_ms) {
    batch.operations.pop_back();
    return verdict::close_first;
  }
  batch.bodies.push_back(body);
  batch.requests.push_back(h.request);
  batch.bytes += body.size();
  return verdict::added;
}

batcher::closed_batch batcher::close_one() {
  auto& batch = open_[open_[0].operations.empty() ? 1 : 0];
  const bool is_lone = batch.bodies.size() == 1;
  closed_batch out{batch.first, is_lone ? std::move(batch.bodies.front())
                                        : batches::encode(batch.first.kind, batch.operations)};
  out.header.length = static_cast<std::uint32_t>(out.body.size());
  if (!is_lone) sent_.push_back(batch.requests);
  batch.operations.clear();
  batch.bodies.clear();
  batch.requests.clear();
  batch.bytes = 0;
  return out;
}

bool batcher::begin_answer(const frame_header& h, std::string_view body) {
  const auto batch = std::ranges::find(sent_, h.request, [](const auto& all) { return all[0]; });
  if (h.kind != frame_kind::answer || batch == sent_.end()) return false;
  answering_ = std::move(*batch);
  sent_.erase(batch);
  answered_ = 0;
  answer_header_ = h;
  answers_ = batches::answer_reader{body};
  return true;
}

std::optional<batcher::answer> batcher::next_answer() {
  const auto body = answers_.next();
  if (!body) return std::nullopt;
  answer out{answer_header_, *body};
  out.header.request = answering_[answered_++];
  answer_header_.target = {};  // the leader needs to be named only once
  return out;
}

}  // namespace blixard::client
