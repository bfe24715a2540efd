using GrainKeeper.Client.Errors;

namespace GrainKeeper.Client.Tests;

/// <summary>Checks the errors of clients that no server accepts.</summary>
internal static class ConnectFailure
{
    /// <summary>
    /// Repeats a failing connection attempt until its error contains the reason. On a busy machine the timeout can expire before a server has answered.
    /// </summary>
    internal static async Task HasReasonAsync(GrainKeeperClientOptions options, string reason)
    {
        var reported = string.Empty;
        var timeout = TimeSpan.FromMilliseconds(250);
        await Eventually.Is(
            async () =>
            {
                timeout *= 2;
                var hasty = options with { AttemptTimeout = timeout, ConnectTimeout = timeout };
                var error = await Assert.ThrowsAsync<ConnectionLossException>(
                    () => GrainKeeperClient.ConnectAsync(hasty));
                return (reported = error.Message).Contains(reason, StringComparison.Ordinal);
            },
            () => reported);
    }
}
