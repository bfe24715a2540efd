using System.Reflection;
using System.Text.Json;
using Xunit.Abstractions;
using Xunit.Sdk;

namespace GrainKeeper.Mutations;

/// <summary>
/// Lists an assembly's tests, and then runs those that each line of the input asks for: a JSON array of a mutation's
/// number and the tests' indexes. So the start, the discovery and the compilation at run time happen only once.
/// </summary>
internal sealed class TestLoop : Xunit.LongLivedMarshalByRefObject, IMessageSink
{
    private static readonly Type Switch =
        Type.GetType("GrainKeeper.Common.MutationSwitch, GrainKeeper.Common", true)!;
    private static readonly bool[] Asked = (bool[])Switch.GetField("Asked")!.GetValue(null)!;
    private static readonly SemaphoreSlim Finished = new(0);
    private readonly TextWriter _output = Console.Out;
    private readonly List<ITestCase> _tests = [];
    private int _mutation;
    private string? _failure;

    public static void Serve(string name)
    {
        var (loop, assembly) = (new TestLoop(), Assembly.Load(name));
        Console.SetOut(TextWriter.Null);
        using var framework = new XunitTestFramework(loop);
        framework.GetDiscoverer(Reflector.Wrap(assembly)).Find(false, loop, new Options());
        Finished.Wait();
        loop.Report(loop._tests.Select(test => new
        {
            id = test.UniqueID,
            name = test.DisplayName,
            type = test.TestMethod.TestClass.Class.Name,
            tier = test.Traits.ContainsKey("Tier") ? "full" : "quick",
        }));
        var executor = framework.GetExecutor(assembly.GetName());
        while (Console.ReadLine() is { } line)
        {
            var numbers = JsonSerializer.Deserialize<int[]>(line)!;
            Switch.GetField("Chosen")!.SetValue(null, loop._mutation = numbers[0]);
            executor.RunTests([.. numbers[1..].Select(index => loop._tests[index])], loop, new Options());
            Finished.Wait();
            loop.Report(null);
        }
    }

    /// <summary>Returns false, which ends the run, at the first failure with a mutation.</summary>
    public bool OnMessage(IMessageSinkMessage message)
    {
        switch (message)
        {
            case ITestCaseDiscoveryMessage found when !found.TestCase.Traits.ContainsKey("Depth"):
                _tests.Add(found.TestCase);
                break;
            case ITestCaseStarting:
                _failure = null;
                break;
            case ITestFailed failed:
                _failure = $"{failed.ExceptionTypes[0]}: {failed.Messages[0]}\n{failed.StackTraces[0]}";
                break;
            case ITestCaseFinished test:
                var changes = Enumerable.Range(0, Asked.Length).Where(number => Asked[number]);
                Report(new { id = test.TestCase.UniqueID, seconds = test.ExecutionTime, failure = _failure, changes });
                Array.Clear(Asked);
                return _mutation == 0 || _failure is null;
            case IDiscoveryCompleteMessage or ITestAssemblyFinished:
                Finished.Release();
                break;
        }

        return true;
    }

    private void Report(object? value) => _output.WriteLine($"report {JsonSerializer.Serialize(value)}");

    private sealed class Options : ITestFrameworkDiscoveryOptions, ITestFrameworkExecutionOptions
    {
        private readonly Dictionary<string, object?> _values = new()
        {
            ["xunit.discovery.PreEnumerateTheories"] = true,
            ["xunit.execution.SynchronousMessageReporting"] = true,
        };

        public TValue GetValue<TValue>(string name) => (TValue)_values.GetValueOrDefault(name)!;

        public void SetValue<TValue>(string name, TValue value) => _values[name] = value;
    }
}
