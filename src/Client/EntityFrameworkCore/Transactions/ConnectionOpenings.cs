using System.Diagnostics;
using Microsoft.EntityFrameworkCore.Diagnostics;
using Microsoft.EntityFrameworkCore.Diagnostics.Internal;
using Microsoft.EntityFrameworkCore.Infrastructure;
using Microsoft.EntityFrameworkCore.Storage;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client.Transactions;

/// <summary>Surrounds the program's interceptors of connections, and reports to <see cref="JoiningContext"/>.</summary>
internal sealed class ConnectionOpenings(
    JoiningContext joining,
    ILoggerFactory loggers,
    ILoggingOptions logging,
    DiagnosticSource source,
    LoggingDefinitions definitions,
    IDbContextLogger logger,
    IDbContextOptions options,
    IInterceptors interceptors)
    : RelationalConnectionDiagnosticsLogger(loggers, logging, source, definitions, logger, options, interceptors)
{
    public override bool ShouldLogConnectionOpen(DateTimeOffset now) =>
        joining.Named is not null || base.ShouldLogConnectionOpen(now);

    public override bool ShouldLogConnectionClose(DateTimeOffset now)
    {
        joining.BeginClosing();
        return joining.Held is not null || base.ShouldLogConnectionClose(now);
    }

    public override InterceptionResult ConnectionOpening(IRelationalConnection connection, DateTimeOffset startTime)
    {
        Begin(connection);
        var result = base.ConnectionOpening(connection, startTime);
        return joining.IsOpening ? AttachAsync(CancellationToken.None).GetAwaiter().GetResult() : result;
    }

    public override async ValueTask<InterceptionResult> ConnectionOpeningAsync(
        IRelationalConnection connection, DateTimeOffset startTime, CancellationToken cancellationToken)
    {
        Begin(connection);
        var result = await base.ConnectionOpeningAsync(connection, startTime, cancellationToken).ConfigureAwait(false);
        return joining.IsOpening ? await AttachAsync(cancellationToken).ConfigureAwait(false) : result;
    }

    public override void ConnectionOpened(IRelationalConnection connection, DateTimeOffset startTime, TimeSpan duration)
    {
        base.ConnectionOpened(connection, startTime, duration);
        joining.KeepAsync(connection, CancellationToken.None).GetAwaiter().GetResult();
        joining.NoteOpened();
    }

    public override async Task ConnectionOpenedAsync(
        IRelationalConnection connection,
        DateTimeOffset startTime,
        TimeSpan duration,
        CancellationToken cancellationToken = default)
    {
        await base.ConnectionOpenedAsync(connection, startTime, duration, cancellationToken).ConfigureAwait(false);
        await joining.KeepAsync(connection, cancellationToken).ConfigureAwait(false);
        joining.NoteOpened();
    }

    public override InterceptionResult ConnectionClosing(IRelationalConnection connection, DateTimeOffset startTime)
    {
        PrecedeInterceptorsAsync(connection).GetAwaiter().GetResult();
        var result = base.ConnectionClosing(connection, startTime);
        return !IsHeld(connection) ? result : CloseAsync(result).GetAwaiter().GetResult();
    }

    public override async ValueTask<InterceptionResult> ConnectionClosingAsync(
        IRelationalConnection connection, DateTimeOffset startTime)
    {
        await PrecedeInterceptorsAsync(connection).ConfigureAwait(false);
        var result = await base.ConnectionClosingAsync(connection, startTime).ConfigureAwait(false);
        return !IsHeld(connection) ? result : await CloseAsync(result).ConfigureAwait(false);
    }

    public override void ConnectionClosed(IRelationalConnection connection, DateTimeOffset startTime, TimeSpan duration)
    {
        base.ConnectionClosed(connection, startTime, duration);
        joining.EndOpening();
    }

    public override async Task ConnectionClosedAsync(
        IRelationalConnection connection, DateTimeOffset startTime, TimeSpan duration)
    {
        await base.ConnectionClosedAsync(connection, startTime, duration).ConfigureAwait(false);
        joining.EndOpening();
    }

    public override void ConnectionError(
        IRelationalConnection connection,
        Exception exception,
        DateTimeOffset startTime,
        TimeSpan duration,
        bool logErrorAsDebug)
    {
        Abandon(connection);
        base.ConnectionError(connection, exception, startTime, duration, logErrorAsDebug);
    }

    public override Task ConnectionErrorAsync(
        IRelationalConnection connection,
        Exception exception,
        DateTimeOffset startTime,
        TimeSpan duration,
        bool logErrorAsDebug,
        CancellationToken cancellationToken = default)
    {
        Abandon(connection);
        return base.ConnectionErrorAsync(
            connection, exception, startTime, duration, logErrorAsDebug, cancellationToken);
    }

    public override void ConnectionCanceled(
        IRelationalConnection connection, DateTimeOffset startTime, TimeSpan duration)
    {
        Abandon(connection);
        base.ConnectionCanceled(connection, startTime, duration);
    }

    public override Task ConnectionCanceledAsync(
        IRelationalConnection connection,
        DateTimeOffset startTime,
        TimeSpan duration,
        CancellationToken cancellationToken = default)
    {
        Abandon(connection);
        return base.ConnectionCanceledAsync(connection, startTime, duration, cancellationToken);
    }

    // A provider may open a second connection with this logger, for example in CanConnect.
    private void Begin(IRelationalConnection connection)
    {
        if (connection == joining.Relational)
        {
            joining.BeginOpening();
        }
    }

    private bool IsHeld(IRelationalConnection connection) =>
        joining.Held is not null && connection == joining.Relational;

    private Task PrecedeInterceptorsAsync(IRelationalConnection connection) =>
        IsHeld(connection) && Interceptors?.Aggregate<IDbConnectionInterceptor>() is not null
            ? joining.PrecedeInterceptorsAsync()
            : Task.CompletedTask;

    private async Task<InterceptionResult> AttachAsync(CancellationToken token)
    {
        joining.IsOpening = false;
        await joining.AttachAsync(token).ConfigureAwait(false);
        return InterceptionResult.Suppress();
    }

    private async Task<InterceptionResult> CloseAsync(InterceptionResult result)
    {
        await joining.CloseAsync(result.IsSuppressed).ConfigureAwait(false);
        return InterceptionResult.Suppress();
    }

    // An interceptor has failed. EF Core would regard the connection as one that the program has opened.
    private void Abandon(IRelationalConnection connection)
    {
        joining.IsOpening = false;
        if (IsHeld(connection))
        {
            joining.Detach();
        }

        joining.EndOpening();
    }
}
