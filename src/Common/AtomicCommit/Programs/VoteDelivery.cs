namespace GrainKeeper.Common.AtomicCommit.Programs;

/// <summary>
/// Follows the response that carries a vote. The service abandons the branch as soon as that vote cannot count, so that
/// a retry does not wait for its rows. Each method returns whether it must do so now.
/// </summary>
internal sealed class VoteDelivery
{
    private bool _isAborted;
    private bool _isSent;

    /// <summary>The caller has aborted the request. After the headers, it may still count the vote.</summary>
    public bool Abort() => _isAborted = !_isSent;

    /// <summary>The headers are about to leave.</summary>
    /// <param name="status">The status of HTTP.</param>
    /// <param name="hasVote">Whether they contain the vote.</param>
    public bool Start(int status, bool hasVote)
    {
        _isSent = !_isAborted;
        return Complete(status, hasVote);
    }

    /// <summary>The response has ended. It may have had no start, or other headers than at its start.</summary>
    public bool Complete(int status, bool hasVote) => !_isSent || status is < 200 or > 299 || !hasVote;
}
