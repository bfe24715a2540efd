using System.IO.Pipelines;
using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace GrainKeeper.Silo.Transport;

/// <summary>
/// TLS for the connections of clients and peers. The layer has no threads or loops: the thread that receives data
/// decrypts it and continues the read, and the thread that flushes encrypts and sends. So a connection runs on the same
/// threads with and without TLS.
/// </summary>
/// <remarks>
/// Only the handshake runs on the thread pool, because it may read files or download a revocation list. A long message
/// is encrypted in parts, as the socket accepts them, and an idle connection holds no buffer for records. The server
/// accepts close_notify, but sends none.
/// </remarks>
internal sealed class TlsLayer : IDuplexPipe, IAsyncDisposable
{
    /// <summary>The most plaintext in one TLS record.</summary>
    private const int MaxRecordSize = 16 * 1024;

    // With reads of zero bytes, an idle connection holds no buffer.
    private static readonly StreamPipeReaderOptions ReaderOptions =
        new(bufferSize: MaxRecordSize, leaveOpen: true, useZeroByteReads: true);

    // Each buffer becomes a record of its own, and a record costs more than encrypting some kilobytes.
    private static readonly StreamPipeWriterOptions WriterOptions =
        new(minimumBufferSize: MaxRecordSize, leaveOpen: true);

    private readonly ConnectionContext _connection;
    private readonly IDuplexPipe _encrypted;
    private readonly SslStream _stream;

    public TlsLayer(ConnectionContext connection)
    {
        _connection = connection;
        _encrypted = connection.Transport;
        _stream = new SslStream(new DuplexPipeStream(_encrypted));
        Input = PipeReader.Create(_stream, ReaderOptions);
        Output = PipeWriter.Create(_stream, WriterOptions);
    }

    public PipeReader Input { get; }

    public PipeWriter Output { get; }

    /// <summary>The certificate of the other side; null if it has sent none.</summary>
    public X509Certificate2? RemoteCertificate => _stream.RemoteCertificate as X509Certificate2;

    /// <summary>Returns the socket's input below any TLS; null with another transport.</summary>
    public static SocketInput? SocketInputOf(IDuplexPipe transport) =>
        (transport is TlsLayer tls ? tls._encrypted : transport).Input as SocketInput;

    /// <summary>Whether an exception means that the other side has failed a handshake, or was too slow.</summary>
    public static bool IsHandshakeFailure(Exception error) =>
        error is AuthenticationException or IOException or OperationCanceledException;

    /// <summary>Performs the handshake, and makes the layer the connection's transport.</summary>
    /// <param name="authenticate">Authenticates the stream as client or server. Runs on the thread pool.</param>
    /// <param name="timeout">The time limit.</param>
    public async Task HandshakeAsync(Func<SslStream, CancellationToken, Task> authenticate, TimeSpan timeout)
    {
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(_connection.ConnectionClosed);
        limit.CancelAfter(timeout);

        // A handshake computes signatures, and may read files or download a revocation list. So it leaves the thread
        // that has accepted the connection. Its reads continue on the thread pool too, because no reader has chosen
        // the socket's thread yet.
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        await authenticate(_stream, limit.Token).ConfigureAwait(false);
        if (_stream.IsServer)
        {
            var feature = new TlsConnectionFeature { ClientCertificate = RemoteCertificate };
            _connection.Features.Set<ITlsConnectionFeature>(feature);
        }

        _connection.Transport = this;
    }

    /// <summary>Removes the layer. Output that was neither flushed nor completed is discarded.</summary>
    public ValueTask DisposeAsync()
    {
        _connection.Transport = _encrypted;
        return _stream.DisposeAsync();
    }
}
