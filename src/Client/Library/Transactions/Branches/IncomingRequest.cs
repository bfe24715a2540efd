using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>What a transport knows about the request that joins a transaction.</summary>
/// <param name="header">The text of <see cref="CallHeader"/>; null if the caller has sent none.</param>
/// <param name="service">The name of the program, alike in all its instances.</param>
/// <param name="identity">Is the same object for each join of one request.</param>
/// <param name="run">See <see cref="CallRequest.Run"/>.</param>
internal sealed class IncomingRequest(string? header, string service, object identity, int run = 0)
{
    private SecondCalls? _uses;
    private SecondCalls? _around;
    private IReadOnlyList<string> _below = [];
    private int _earlierRequests;
    private long _earlierActions;

    /// <summary>See <see cref="SecondCalls.Continue"/>.</summary>
    public delegate CallRefusal? DatabaseUse(string key, bool isCalled, BranchConnection connection);

    /// <summary>Null if the caller does not number its requests.</summary>
    public CallRequest? Call { get; } = CallHeader.TryParse(header) is { } call ? call with { Run = run } : null;

    public string Service => service;

    public object Identity => identity;

    /// <summary>Whether the work includes the response. Otherwise a lazy result may still use the connection.</summary>
    public bool EndsWithWork { get; init; }

    /// <summary>Keeps the services of the request until a task ends, and returns the end of the request.</summary>
    public Func<Task, Task>? KeepServices { get; init; }

    /// <summary>After the work: the keys of its branches, and those below, that the caller cannot continue.</summary>
    public IEnumerable<string> Keys => Call is null ? [] : (_uses?.Separate ?? []).Union(_below);

    /// <summary>Returns the exception for a refusal.</summary>
    public static Exception ErrorOf(CallRefusal refusal) => refusal switch
    {
        CallRefusal.Misdirected => new JoinFailedException(JoinFailure.Misdirected),
        CallRefusal.Separate => new JoinFailedException(JoinFailure.Separate),
        CallRefusal.TooMany => new JoinFailedException(JoinFailure.TooManyCalls),
        CallRefusal.OtherConnection => new InvalidOperationException(
            "an earlier call or another context has joined the same database in another way, so this one would not see "
            + "its rows: with Continues, use one connection string and one context for a database in each call, and "
            + "only the attribute or only JoinTransactionAsync"),
        _ => new JoinFailedException(JoinFailure.Closed),
    };

    /// <summary>Precedes the work, whose own calls must not miss its rows, or those of its callers.</summary>
    /// <param name="branch">The branch, with its <see cref="TransactionBuilder.SecondCalls"/>.</param>
    /// <param name="use">Asks those about each use of a database.</param>
    public void Begin(TransactionBuilder branch, DatabaseUse use)
    {
        var around = AmbientWork.FindAll().LastOrDefault(other => other != branch && other.Caller == branch.Caller);
        (_uses = branch.SecondCalls!).Begin(Call, _around = around?.SecondCalls);
        _uses.NoteBeside(around?.Enlisted?.Calls?.KeysAfter(0) ?? []);
        (_earlierRequests, _earlierActions) = (branch.Enlisted?.Calls?.Requests ?? 0, CommitActions.Mark);

        // The request would dispose of a connection that the open branch still needs.
        branch.Connections.Exposing = branch.Role is BuilderRole.Open && KeepServices is { } keep
            ? () => keep(branch.RequireActions().Ended)
            : null;
        branch.Connections.Admit = connection =>
        {
            var key = OpenCall.KeyOf(service, connection.Resource.DatabaseId);
            if (use(key, branch.Enlisted?.Calls?.HasUsed(key) == true, connection) is { } refusal)
            {
                throw ErrorOf(refusal);
            }
        };
    }

    /// <summary>Precedes the work of a branch that does not continue.</summary>
    public void BeginSeparate(TransactionBuilder branch)
    {
        var uses = branch.SecondCalls = new(branch.Role.IsIndependent);
        Begin(branch, (key, isCalled, _) => uses.Use(key, isCalled));
    }

    /// <summary>Follows the prepare of a branch that does not continue.</summary>
    /// <param name="vote">Its own vote.</param>
    public void NotePrepared(BranchVote vote) =>
        _uses!.ForgetRead(vote.Content?.Read?.Select(id => OpenCall.KeyOf(service, id)) ?? []);

    /// <summary>Follows a work that has succeeded.</summary>
    public void End(TransactionBuilder branch)
    {
        _below = branch.Enlisted?.Calls?.KeysAfter(_earlierRequests) ?? [];
        _around?.NoteBeside(_below);
        if (KeepServices is not null && branch.Actions is { } actions && actions.HasAfter(_earlierActions))
        {
            actions.Follow(KeepServices(actions.Ended));
        }
    }
}
