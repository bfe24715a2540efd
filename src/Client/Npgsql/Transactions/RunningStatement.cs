using System.Data;
using System.Reflection;
using Npgsql;

namespace GrainKeeper.Client.Transactions;

/// <summary>A statement that a work has not awaited. Beside it, the driver's rollback hangs.</summary>
internal static class RunningStatement
{
    // After the cancellation, the statement's flow reads the error. A reader that stays open is closed by the rollback.
    private const int ReaderPauses = 4, ResultPauses = 20;
    private const BindingFlags Internal = BindingFlags.Instance | BindingFlags.NonPublic;
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(50);

    // Only the program has its command. This does what Cancel of that would do, also through a pooler.
    private static readonly PropertyInfo? _connector = typeof(NpgsqlConnection).GetProperty("Connector", Internal);
    private static readonly MethodInfo? _cancel =
        _connector?.PropertyType.GetMethod("PerformImmediateUserCancellation", Internal, []);

    /// <summary>Cancels it, and waits for its end. If Npgsql has changed its internals, this only waits.</summary>
    public static async Task EndAsync(NpgsqlConnection connection, CancellationToken token)
    {
        for (var pauses = ReaderPauses; connection.FullState.HasFlag(ConnectionState.Executing)
            || (connection.FullState.HasFlag(ConnectionState.Fetching) && pauses-- > 0);)
        {
            pauses = connection.FullState.HasFlag(ConnectionState.Executing) ? ResultPauses : pauses;
            if (_cancel is not null && _connector!.GetValue(connection) is { } session)
            {
                // It blocks while it connects to the server, and does nothing if the statement is cancelled already.
                await Task.Run(() => _cancel.Invoke(session, null), token).ConfigureAwait(false);
            }

            await Task.Delay(Pause, token).ConfigureAwait(false);
        }
    }
}
