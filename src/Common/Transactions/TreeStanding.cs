namespace GrainKeeper.Contracts.Transactions;

/// <summary>The state of a server's copy of a tree.</summary>
/// <param name="Tree">The tree.</param>
/// <param name="Server">The server.</param>
/// <param name="Leader">The leader that the server follows, or its own id if it leads. 0 means either no known leader or server 0;
/// <see cref="KnownLeader"/> distinguishes the two. Without a leader the server has no quorum, and knows only its own log.</param>
/// <param name="LeaderlessFor">The time in ms since it last knew a leader, or since it started; 0 while it knows one.</param>
/// <param name="LastLogged">The last zxid in its log.</param>
/// <param name="IsLoading">Whether it is still reading its log, so that the content is not known yet.</param>
[Immutable, Alias("gk.TreeStanding")]
public sealed record TreeStanding(
    string Tree,
    int Server,
    int Leader,
    long LeaderlessFor,
    long LastLogged,
    bool IsLoading)
{
    /// <summary>Whether <see cref="Leader"/> means server 0.</summary>
    public bool IsLeaderZero { get; init; }

    /// <summary>Whether the server follows a standby's leader, which copies the log but runs no transactions.</summary>
    public bool IsStandby { get; init; }

    /// <summary>The leader; null if the server knows none.</summary>
    public int? KnownLeader => Leader > 0 || IsLeaderZero ? Leader : null;
}
