using System.Text;
using GrainKeeper.Client.Recipes;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Core.AtomicCommit.Programs;

namespace GrainKeeper.Client.Transactions.Continuing;

/// <summary>
/// The phase in which an open branch prepares. Its caller writes <c>prepare CALL,…</c> to the branch's owner node, and
/// the branch answers there with <c>vote VOTES</c>. A branch that cannot prepare aborts, which deletes that node.
/// </summary>
internal static class OwnerMessages
{
    private const string Prepare = "prepare ";
    private const string Vote = "vote ";

    /// <summary>Asks a branch to prepare. Returns the text of its votes; null if it has aborted.</summary>
    public static async Task<string?> AskAsync(GrainKeeperClient client, CountedCalls calls, CancellationToken token) =>
        await TryWriteAsync(client, calls.Record, Prepare + string.Join(',', calls.Numbers), token).OnPool()
            ? await ReadAsync(client, calls.Record, Vote, token).OnPool()
            : null;

    /// <summary>Waits for the caller's commit. Returns the calls that count; null if the branch must abort.</summary>
    public static async Task<int[]?> WaitForRequestAsync(
        GrainKeeperClient client, string id, CancellationToken token) =>
        await ReadAsync(client, id, Prepare, token).OnPool() is { } text ? CallHeader.NumbersOf(text) : null;

    /// <summary>Sends the votes of a prepared branch, unless it has aborted.</summary>
    public static Task AnswerAsync(GrainKeeperClient client, string id, string votes) =>
        TryWriteAsync(client, id, Vote + votes, CancellationToken.None);

    private static async Task<bool> TryWriteAsync(
        GrainKeeperClient client, string id, string text, CancellationToken token)
    {
        try
        {
            await client.SetDataAsync(EnlistedTransactionStore.OwnerOf(id), Encoding.ASCII.GetBytes(text), -1, token)
                .OnPool();
            return true;
        }
        catch (Errors.NoNodeException)
        {
            return false;
        }
    }

    /// <summary>Returns the rest of the owner's data when that has a prefix; null when the node is deleted.</summary>
    private static Task<string?> ReadAsync(GrainKeeperClient client, string id, string prefix, CancellationToken token)
    {
        var path = EnlistedTransactionStore.OwnerOf(id);
        return RecipeCall.RunAsync(client, null, path, FollowAsync, token);

        async Task<string?> FollowAsync(RecipeCall call)
        {
            while (await call.GetAsync(path, watch: true).ConfigureAwait(true) is { } node)
            {
                var text = Encoding.ASCII.GetString(node.Data.Span);
                if (text.StartsWith(prefix, StringComparison.Ordinal))
                {
                    return text[prefix.Length..];
                }

                await call.ChangedAsync().ConfigureAwait(true);
            }

            return null;
        }
    }
}
