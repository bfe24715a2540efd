using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>One call: the token for its requests, and the votes of their responses. Thread-safe.</summary>
internal sealed class ServiceCall(OutgoingCalls calls, CallVotes received, CallToken token)
{
    public CallToken Token => token;

    public OutgoingCalls Calls => calls;

    public CallVotes Votes => received;

    public bool HasEnded => calls.HasEnded(received);

    /// <summary>Whether a request was cancelled. That may have been the timeout of its client.</summary>
    public bool HasCancelledRequest { get; set; }

    /// <summary>Whether a request has failed temporarily, whatever exception the program has seen.</summary>
    public bool HasFailedTemporarily { get; set; }

    /// <summary>The longest pause that the response of a failed request has asked for.</summary>
    public TimeSpan RetryAfter { get; set; }

    /// <summary>Whether a request has succeeded without a vote, so that its service may have committed alone.</summary>
    public bool HasMissedVote { get; set; }

    /// <summary>Adds the votes of a successful response, and returns them.</summary>
    /// <param name="text">The votes.</param>
    /// <param name="request">The <see cref="CallRequest.Number"/>.</param>
    /// <param name="keys">The text of its <see cref="IncomingRequest.Keys"/>.</param>
    public BranchVote[] Accept(string text, int request, string? keys)
    {
        var separate = CallHeader.KeysOf(keys) ?? throw BranchVote.Malformed();
        var votes = Parse(text, request);
        calls.Require(token, ledger => ledger.Receive(received, votes, separate));
        return votes;
    }

    /// <summary>Adds the votes of a transport that carries no keys.</summary>
    public void AcceptWithoutKeys(string text, CallRequest request)
    {
        var votes = Parse(text, request.Number);
        calls.Require(token, ledger => ledger.ReceiveWithoutKeys(received, votes, request));
    }

    /// <inheritdoc cref="VoteLedger.Withdraw"/>
    public void Withdraw(BranchVote[] votes) => calls.Withdraw(received, votes, token.Record);

    private BranchVote[] Parse(string text, int request) =>
        Array.ConvertAll(BranchVote.Parse(text, token.Record), vote => vote with { Request = request });
}
