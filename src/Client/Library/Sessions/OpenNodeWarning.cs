using System.Diagnostics;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Warns once if a client with credentials has created an open node below a protected one, without having chosen that
/// ACL. It reads the ancestors' ACLs after the create, and no caller waits for that. Thread-safe.
/// </summary>
internal sealed class OpenNodeWarning(ClientSession session)
{
    /// <summary>The limit for the remembered nodes, and for the ACLs that are read in one interval.</summary>
    private const int MaxChecked = 256;
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(10);

    private readonly Lock _lock = new();
    private readonly HashSet<string> _checked = new(StringComparer.Ordinal);
    private long _clearedAt = session.Time.GetTimestamp();
    private bool _hasWarned;

    /// <summary>Whether <see cref="OnCreated"/> can have an effect.</summary>
    internal bool IsActive => session.Options.DefaultAcl is null && !_hasWarned && session.HasCredentials;

    /// <summary>Returns the paths of the creates that name no ACL.</summary>
    internal static List<string> CreatedByDefault(IEnumerable<TreeOperation> operations) =>
        [.. operations.OfType<TreeOperation.Create>().Where(c => c.Acl is null).Select(c => c.Path)];

    /// <summary>Reports a node that has got the default ACL.</summary>
    internal void OnCreated(string path)
    {
        if (IsActive && TakeUncheckedAncestors(path) is { } ancestors)
        {
            _ = WarnAsync(path, ancestors);
        }
    }

    /// <summary>Returns the nearest ancestor that is known not to be open; or null.</summary>
    internal Task<string?> FindProtectedAncestorAsync(string path) =>
        FindProtectedAsync([.. AncestorsOf(path).Take(MaxChecked)]);

    private static IEnumerable<string> AncestorsOf(string path)
    {
        while ((path = Chroot.Parent(path)).Length > 0)
        {
            yield return path;
        }
    }

    private List<string>? TakeUncheckedAncestors(string path)
    {
        lock (_lock)
        {
            if (session.Time.GetElapsedTime(_clearedAt) >= Interval)
            {
                _checked.Clear();
                _clearedAt = session.Time.GetTimestamp();
            }

            if (_checked.Count >= MaxChecked || _checked.Contains(Chroot.Parent(path)))
            {
                return null;
            }

            // The reads must not fill the queue that the program's own requests need.
            var limit = Math.Min(MaxChecked - _checked.Count, session.Options.MaxOutstanding / 2 - session.Outstanding);
            return [.. AncestorsOf(path).Take(limit).TakeWhile(_checked.Add)];
        }
    }

    private async Task WarnAsync(string path, List<string> ancestors)
    {
        if (await FindProtectedAsync(ancestors) is not { } ancestor || Interlocked.Exchange(ref _hasWarned, true))
        {
            return;
        }

        var warning = $"{path} is open to all clients, although {ancestor} is protected: set the client option "
            + "DefaultAcl to AclList.Inherited ('inherit' in configuration), or to AclList.Open if this is intended";
        session.Log.LogWarning("{Warning}", warning);
        _ = session.Log.Target is null ? Task.Run(() => Trace.TraceWarning(warning)) : null;
    }

    private async Task<string?> FindProtectedAsync(List<string> paths) =>
        Array.IndexOf(await Task.WhenAll(paths.Select(IsProtectedAsync)), true) is >= 0 and var i ? paths[i] : null;

    private async Task<bool> IsProtectedAsync(string path)
    {
        try
        {
            var body = RequestBodies.Path(session.Chroot.ToServer(path));
            var read = new PendingRequest<NodeAcl?>(OpCode.GetAcl, body, path, ReplyBodies.Acl) { IsInternal = true };
            return await session.Enqueue(read) is { Acl: [_, ..] acl } && !acl.Contains(AclList.Open[0]);
        }
        catch (Exception e) when (e is GrainKeeperException or ObjectDisposedException)
        {
            return e is NoAuthException;
        }
    }
}
