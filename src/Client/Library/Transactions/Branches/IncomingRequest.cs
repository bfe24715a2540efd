using System.Collections.Concurrent;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>What a transport knows about the request that joins a transaction.</summary>
/// <param name="header">The text of <see cref="CallHeader"/>; null if the caller has sent none.</param>
/// <param name="service">The name of the program, alike in all its instances.</param>
/// <param name="identity">Is the same object for each join of one request.</param>
/// <param name="run">See <see cref="CallRequest.Run"/>.</param>
internal sealed class IncomingRequest(string? header, string service, object identity, int run = 0)
{
    private readonly ConcurrentDictionary<string, bool> _used = new(StringComparer.Ordinal);
    private IReadOnlyList<string> _below = [];
    private int _earlierRequests;
    private long _earlierActions;

    /// <summary>Null if the caller does not number its requests.</summary>
    public CallRequest? Call { get; } = CallHeader.TryParse(header) is { } call ? call with { Run = run } : null;

    public string Service => service;

    public object Identity => identity;

    /// <summary>Whether the work includes the response. Otherwise a lazy result may still use the connection.</summary>
    public bool EndsWithWork { get; init; }

    /// <summary>Keeps the services of the request until a task ends, and returns the end of the request.</summary>
    public Func<Task, Task>? KeepServices { get; init; }

    /// <summary>After the work: the keys of its branches, and those below, that the caller cannot continue.</summary>
    public IEnumerable<string> Keys => Call is null ? [] : _used.Keys.Union(_below);

    /// <summary>Precedes the work, whose own calls must not miss its rows, or those of its callers.</summary>
    /// <param name="branch">The branch.</param>
    /// <param name="used">The keys of the databases that the branch has used. The work adds to them.</param>
    /// <param name="admit">Throws if the work would miss an earlier call of its caller, and notes the key.</param>
    public void Begin(TransactionBuilder branch, ConcurrentDictionary<string, bool> used, Action<string> admit)
    {
        var around = AmbientWork.FindAll().LastOrDefault(other => other != branch && other.Caller == branch.Caller);
        branch.InheritedKeys = used.Select(use => use.Key).Concat(around?.InheritedKeys ?? [])
            .Concat(Call?.Separate.Union(Call.Open.Keys) ?? []);
        (_earlierRequests, _earlierActions) = (branch.Enlisted?.Calls?.Requests ?? 0, CommitActions.Mark);

        // The request would dispose of a connection that the open branch still needs.
        branch.Connections.Exposing = branch.Role is TransactionRole.Open && KeepServices is { } keep
            ? () => keep(branch.RequireActions().Ended)
            : null;
        branch.Connections.Admit = database =>
        {
            var key = OpenCall.KeyOf(service, database);
            admit(!branch.Role.IsIndependent && branch.Enlisted?.Calls?.HasUsed(key) == true ? throw Separate() : key);
        };
    }

    /// <summary>Precedes the work of a branch that does not continue.</summary>
    public void BeginSeparate(TransactionBuilder branch) => Begin(branch, _used, key =>
        _used[key] = Call?.AdmitsSeparate(key, !branch.Role.IsIndependent) == false ? throw Separate() : true);

    /// <summary>Follows a work that has succeeded.</summary>
    public void End(TransactionBuilder branch)
    {
        _below = branch.Enlisted?.Calls?.KeysAfter(_earlierRequests) ?? [];
        if (KeepServices is not null && branch.Actions is { } actions && actions.HasAfter(_earlierActions))
        {
            actions.Follow(KeepServices(actions.Ended));
        }
    }

    private static JoinFailedException Separate() => new(JoinFailure.Separate);
}
