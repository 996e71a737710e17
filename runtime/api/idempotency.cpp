#include "runtime/api/idempotency.hpp"

#include <utility>

#include "runtime/api/responses.hpp"

namespace blixard::api {

http_answer key_reused_response() {
  return failure(make_error(errc::conflict, "this Idempotency-Key was used for a different request",
                            "this request changed nothing; use a new key for each request"),
                 422);
}

std::optional<http_answer> idempotency_cache::begin(const std::string& key,
                                                    const std::string& request) {
  const auto [at, is_new] = by_key_.try_emplace(key, entry{request, std::nullopt});
  if (is_new) return std::nullopt;
  if (at->second.request != request) return key_reused_response();
  if (at->second.answer) return at->second.answer;
  return failure(make_error(errc::conflict,
                            "the request with this Idempotency-Key is still running",
                            "retry later to get its response"));
}

void idempotency_cache::end(const std::string& key, std::optional<http_answer> answer) {
  if (!answer) {
    by_key_.erase(key);
    return;
  }
  bytes_ += answer->body.size();
  by_key_.at(key).answer = std::move(answer);
  answered_.push_back(key);
  while (answered_.size() > answers_max || (bytes_ > bytes_max && answered_.size() > 1)) {
    const auto oldest = by_key_.extract(answered_.front());
    if (const auto& evicted = oldest.mapped().answer) bytes_ -= evicted->body.size();
    answered_.pop_front();
  }
}

}  // namespace blixard::api
