using System.Text;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Common.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// The phase in which an open branch prepares. Its caller writes <c>prepare CALL,…</c> to the branch's owner node, and
/// the branch answers there with <c>vote VOTES</c>. If it cannot prepare, it answers <c>no REASON</c> if a
/// repetition would fail too, and otherwise only aborts, which deletes that node.
/// </summary>
internal static class OwnerMessages
{
    private const string Prepare = "prepare ";
    private const string Vote = "vote ";
    private const string No = "no ";
    private const int MaxReason = 1_000;

    // How long a branch that has rolled back keeps its record for the reason.
    private static readonly TimeSpan ReasonLifetime = TimeSpan.FromSeconds(5);

    /// <summary>Asks a branch to prepare. Returns the text of its votes, or its reason, or neither.</summary>
    public static async Task<(string? Votes, string? Reason)> AskAsync(
        GrainKeeperClient client, CountedCalls calls, CancellationToken token)
    {
        var request = Prepare + string.Join(',', calls.Numbers);
        var answer = await TryWriteAsync(client, calls.Record, request, token).OnPool()
            ? await ReadAsync(client, calls.Record, [Vote, No], token).OnPool()
            : null;
        return (RestOf(answer, Vote), RestOf(answer, No) is { } reason ? Printable(reason) : null);
    }

    /// <summary>Waits for the caller's commit. Returns the calls that count; null if the branch must abort.</summary>
    public static async Task<int[]?> WaitForRequestAsync(
        GrainKeeperClient client, string id, CancellationToken token) =>
        RestOf(await ReadAsync(client, id, [Prepare], token).OnPool(), Prepare) is { } text
            ? CallHeader.NumbersOf(text)
            : null;

    /// <summary>Reports why the branch cannot prepare, and waits until the caller has deleted the owner.</summary>
    public static async Task RefuseAsync(GrainKeeperClient client, string id, string reason)
    {
        using var limit = new CancellationTokenSource(ReasonLifetime, ProgramContext.Time);
        if (await TryWriteAsync(client, id, No + Printable(reason), limit.Token).OnPool())
        {
            await ReadAsync(client, id, [], limit.Token).OnPool();
        }
    }

    /// <summary>Sends the votes of a prepared branch, unless it has aborted.</summary>
    public static Task AnswerAsync(GrainKeeperClient client, string id, string votes) =>
        TryWriteAsync(client, id, Vote + votes, CancellationToken.None);

    private static string? RestOf(string? text, string prefix) =>
        text?.StartsWith(prefix, StringComparison.Ordinal) == true ? text[prefix.Length..] : null;

    private static string Printable(string reason) =>
        string.Concat(reason.Take(MaxReason).Select(c => char.IsControl(c) ? ' ' : c));

    private static async Task<bool> TryWriteAsync(
        GrainKeeperClient client, string id, string text, CancellationToken token)
    {
        try
        {
            await client.SetDataAsync(RecordStore.OwnerOf(id), Encoding.UTF8.GetBytes(text), -1, token)
                .OnPool();
            return true;
        }
        catch (Errors.NoNodeException)
        {
            return false;
        }
    }

    /// <summary>Returns the owner's data when that has one of some prefixes; null when the node is deleted.</summary>
    private static Task<string?> ReadAsync(
        GrainKeeperClient client, string id, string[] prefixes, CancellationToken token)
    {
        var path = RecordStore.OwnerOf(id);
        return RecipeCall.RunAsync(client, null, path, FollowAsync, token);

        async Task<string?> FollowAsync(RecipeCall call)
        {
            while (await call.GetAsync(path, watch: true).ConfigureAwait(true) is { } node)
            {
                var text = Encoding.UTF8.GetString(node.Data.Span);
                if (prefixes.Any(prefix => RestOf(text, prefix) is not null))
                {
                    return text;
                }

                await call.ChangedAsync().ConfigureAwait(true);
            }

            return null;
        }
    }
}
